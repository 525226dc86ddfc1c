"""Which clients get no tagged field in a response header."""

from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.codec.tagless_clients import CLIENT_IDS_MAX, TaglessClients


def request(client_id, software=None):
    api_key = ApiKey.API_VERSIONS if software else ApiKey.METADATA
    header = RequestHeader(api_key=api_key, api_version=3, correlation_id=1, client_id=client_id)
    return encode_request_header(header) + encode_request(api_key, 3, {"client_software_name": software})


def test_a_connection_that_names_no_software_is_known_by_its_client_id():
    clients = TaglessClients()
    assert clients.reads_tags(request("shop"))
    assert not clients.reads_tags(request("shop", "platformatic-kafka"))
    assert not clients.reads_tags(request("shop"))
    assert not clients.reads_tags(request("sarama"))
    assert clients.reads_tags(request("shop", "librdkafka"))
    assert clients.reads_tags(request(None))
    assert clients.reads_tags(request("shop", "sarama")[:-4])


def test_the_oldest_client_id_is_forgotten():
    clients = TaglessClients()
    for number in range(CLIENT_IDS_MAX + 1):
        clients.reads_tags(request(str(number), "sarama"))
    assert [clients.reads_tags(request(name)) for name in "01"] == [True, False]
