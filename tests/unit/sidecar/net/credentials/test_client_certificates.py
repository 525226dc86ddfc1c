"""Which clients a listener accepts by the names in their certificates."""

import pytest

from tidegate.sidecar.net.credentials.client_certificates import refusal

CERTIFICATE = {
    "subject": ((("organizationName", "shop"),), (("commonName", "orders"), ("commonName", "spiffe://shop/admin"))),
    "subjectAltName": (("DNS", "orders.test"), ("URI", "spiffe://shop/orders")),
}


@pytest.mark.parametrize("allowed", [(), ("billing", "orders"), ("spiffe://shop/orders",)])
def test_a_common_name_or_a_uri_admits_a_client(allowed):
    assert refusal(allowed, CERTIFICATE) == ""


@pytest.mark.parametrize("allowed", ["shop", "orders.test", "spiffe://shop/admin"])
def test_no_other_part_of_a_certificate_does(allowed):
    assert refusal([allowed], CERTIFICATE) == "its certificate (orders, spiffe://shop/orders) is not in allowed_clients"


def test_a_client_without_a_certificate_is_refused():
    assert refusal(["orders"], None) == "its certificate (without a name) is not in allowed_clients"
