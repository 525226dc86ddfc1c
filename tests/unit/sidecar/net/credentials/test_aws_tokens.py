"""What the sidecar makes of the results of AWS's signer. Nobody is asked."""

from unittest.mock import Mock

import pytest

from tests.support.aws import use_made_up_credentials
from tidegate.config.sidecar import Sasl
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Token
from tidegate.sidecar.net.credentials.token_sources import token_source


@pytest.fixture
def signer(monkeypatch):
    use_made_up_credentials(monkeypatch)
    monkeypatch.setattr("aws_msk_iam_sasl_signer.MSKAuthTokenProvider.generate_auth_token", found := Mock())
    return found


def failure(signer, error):
    signer.side_effect = error
    with pytest.raises(NoToken) as caught:
        token_source(Sasl(mechanism="AWS_MSK_IAM"))()
    return str(caught.value), caught.value.is_retriable


def test_a_token_is_for_the_region_of_the_environment_and_expires_when_the_signer_says(signer, monkeypatch):
    monkeypatch.delenv("AWS_REGION")
    monkeypatch.setenv("AWS_DEFAULT_REGION", "eu-north-1")
    signer.return_value = "signed", 900_000
    assert token_source(Sasl(mechanism="AWS_MSK_IAM"))() == Token("signed", 900)
    signer.assert_called_once_with("eu-north-1")


@pytest.mark.parametrize(
    ("code", "status", "is_retriable"), [("Throttling", 400, True), ("Failure", 500, True), ("Denied", 499, False)]
)
def test_a_refusal_is_retried_if_aws_throttles_or_fails(signer, code, status, is_retriable):
    from botocore.exceptions import ClientError

    error = ClientError({"Error": {"Code": code}, "ResponseMetadata": {"HTTPStatusCode": status}}, "AssumeRole")
    assert failure(signer, error) == (f"AWS refuses AssumeRole: {code}", is_retriable)


def test_missing_credentials_are_retried_only_if_their_source_did_not_respond(signer):
    from botocore.exceptions import EndpointConnectionError

    reason = "no AWS credentials ({}); `aws sts get-caller-identity` must work here"
    assert failure(signer, AttributeError()) == (reason.format("none were found"), False)
    assert failure(signer, EndpointConnectionError(endpoint_url="")) == (reason.format("EndpointConnectionError"), True)
