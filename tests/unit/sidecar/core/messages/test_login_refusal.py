"""A login on a listener without SASL is refused as a broker refuses it."""

import pytest

from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.sidecar.core.messages.login_refusal import refuse_login


@pytest.mark.parametrize("api", [(ApiKey.SASL_HANDSHAKE, 1), (ApiKey.SASL_AUTHENTICATE, 2)], ids=str)
def test_the_refusal_is_illegal_sasl_state(api):
    payload = refuse_login(*api, 9)
    body = decode_response(*api, payload, response_body_offset(payload, *api))
    assert (payload[:4], body["error_code"]) == (b"\0\0\0\t", ErrorCode.ILLEGAL_SASL_STATE)
