"""systemd's copy of a credential does not follow its original, and a reload that was asked for says so."""

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import running, settings

OLD = "systemd has not renewed its copy of"


@pytest.mark.logs("systemd has not renewed its copy")
async def test_a_reload_warns_unless_systemd_has_renewed_the_copy(tmp_path, monkeypatch, caplog):
    copy = tmp_path / "password"
    copy.write_text("first-secret")
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    async with FakeCluster(1) as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        await sidecar.app.reload()
        (warning,) = (message for message in caplog.messages if OLD in message)
        assert warning.startswith(f"{OLD} {copy}: ")
        assert "restart the service" in warning
        copy.write_text("the-second-secret")
        await sidecar.app.reload()
        assert caplog.text.count(OLD) == 1


async def test_a_folder_that_is_not_there_does_not_disturb_a_reload(tmp_path, monkeypatch, caplog):
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path / "inherited"))
    async with FakeCluster(1) as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        await sidecar.app.reload()
        assert sidecar.app.driver.counters.reloads["done"] == 1
        assert OLD not in caplog.text
