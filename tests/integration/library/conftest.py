import pytest

from tests.support.service_cluster import ServiceCluster


@pytest.fixture
def service_cluster(tmp_path):
    with ServiceCluster(tmp_path) as cluster:
        yield cluster
