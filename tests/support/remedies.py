"""What messages advise about an address that has never led to its broker."""

CHECK_ADDRESS = "check the address, and that Kafka runs there"
CHECK_MAPPING = "check the mapping and its tunnel"
CORRECT_LISTENERS = "correct the broker's advertised.listeners"


def map_address(advertised):
    return (
        f"behind a tunnel or a published port, add --map-address {advertised}=HOST:PORT (in YAML, cluster.address_map)"
    )
