"""Invariants of the write barrier that judge by what brokers hold: their logs, ACLs and credentials.

As in `tests.simulation.invariants`, each function that raises is one, and its name is that of the `Violation`.
"""

from tests.simulation.images import TOPIC, parts_of
from tests.simulation.trace import Violation
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.routing.settings import Barrier


def listed_brokers_hold_the_write(driver, note):
    """When a client gets the response to a write, every listed broker holds the written objects, or was counted.

    A broker is listed if every image lists it, from the write and from `note_known_offsets` on. Kafka lists neither a
    fenced broker, nor one without the sidecar's listener.
    """
    world = driver.world
    barrier = world.scenario.write_barrier
    if barrier is Barrier.NONE or (barrier is Barrier.ON_USE and not note.found_head_refused):
        return
    offset = note.response.offset
    awaited = driver.observer.watched.keys() - note.skipped
    known = [note.known_offsets.get(node_id, offset) for node_id in awaited] if world.scenario.fresh else []
    for node_id in world.registrations.listed_since(max([offset, *known])):
        process = world.nodes[node_id].process
        if node_id in note.skipped or process is None or process.started_at >= offset:
            continue
        world.counts["writes checked by state"] += 1
        world.counts["writes confirmed within an image"] += process.effective < offset <= process.visible
        if lack := promised_lack(driver, note, process):
            was_listed = node_id in world.registrations.listed_since(offset)
            facts = "listed" if was_listed else "unfenced since"
            facts += ", unknown to the sidecar" * (node_id not in driver.observer.watched)
            facts += ", has refused the login" * (node_id in driver.observer.refusing_login)
            codes = [code.name for code in note.result.codes.values()]
            raise Violation("listed_brokers_hold_the_write", f"{note} {codes}: broker {node_id} ({facts}) {lack}")


def note_known_offsets(driver):
    """Notes, for each held write and each broker, the highest offset that the sidecar knew while the broker lacked it.

    The sidecar cannot have confirmed the broker before, so its last list of brokers must be at least that recent. Nor
    can it have done so before a probe found the write there, unless responses carry offsets too. An offset no longer
    counts once the brokers that reported it are lost.
    """
    world, observer = driver.world, driver.observer
    highest = max(observer.positions.values(), default=-1)
    for note in (note for client in driver.clients.values() for note in client.expected if note.answered):
        if note.result is None or note.generation != world.generation:
            continue
        note.known_offsets = {
            node_id: min(offset, highest)
            for node_id, offset in note.known_offsets.items()
            if node_id in observer.watched
        }
        for node_id, position in observer.positions.items():
            process = world.nodes[node_id].process
            if process is None or process.started_at >= note.response.offset:
                continue
            was_unknown = node_id not in note.found_at and not world.scenario.carries_state
            if was_unknown or promised_lack(driver, note, process):
                note.known_offsets[node_id] = highest
            if position >= note.response.offset:
                note.found_at.add(node_id)


def promised_lack(driver, note, process, visible=None, held=None):
    """Says what a broker lacks of an acknowledged write, unless the guarantee excepts it. Returns "" if nothing.

    ``visible`` and ``held`` replace the broker's present state with an earlier one.
    """
    visible = process.visible if visible is None else visible
    held = process.held if held is None else held
    # A deleted topic counts as applied once the broker no longer lists it.
    needs_effect = driver.world.scenario.write_barrier is not Barrier.VISIBLE
    needs_effect = needs_effect and note.planned.api_key is not ApiKey.DELETE_TOPICS
    for key, offset in note.result.offsets.items():
        if _has_only_checks(driver, note, process) and not _is_only_change(process.images, note, key):
            continue
        if visible < offset:
            return f"is at offset {visible}, and {' '.join(key)} was written at {offset}"
        if not needs_effect or _may_meet_an_older_topic(driver, note, key, process.images):
            continue
        if lack := _lack(process, key, offset, visible, held.get(key, {})):
            return lack
    return ""


def _lack(process, key, offset, visible, parts):
    """Says how the parts that a broker holds of an object fall short of the image at ``offset``."""
    image = process.images.at(offset)
    written = image.get(key)
    if any(entry.id <= offset and (written is None or entry.id != written.id) for entry in parts.values()):
        return f"holds an older {' '.join(key)}"
    present = process.images.at(visible).get(key)
    is_current = written is not None and present is not None and present.id == written.id
    if is_current and not parts.keys() >= parts_of(image, process.node_id).get(key, {}).keys():
        return f"has not applied {' '.join(key)}"
    return ""


def _has_only_checks(driver, note, process):
    """Returns whether the sidecar may lack the log head, or the broker's offset. An older object then passes too."""
    was_asked = driver.checks.without_offset_ms.get(process.node_id, 0.0) >= note.answered_ms
    return was_asked or not driver.world.scenario.fresh


def _is_only_change(images, note, key):
    """Returns whether this write has created an object whose name has no other history."""
    return key in note.result.changed and key not in images.at(0) and len(images.changes(key)) == 1


def _may_meet_an_older_topic(driver, note, key, images):
    """Returns whether TOPIC_ALREADY_EXISTS is about a topic that was created again, and not through this sidecar.

    The guarantee excepts this case, because many applications create their topics at every start.
    """
    if key[0] != TOPIC or note.result.codes[key] is not ErrorCode.TOPIC_ALREADY_EXISTS:
        return False
    created = note.result.offsets[key]
    earlier = (each.result for each in driver.observer.writes if each.result and each.answered < note.answered)
    if any(key in result.changed and result.offsets[key] == created for result in earlier):
        return False
    return any(offset < created for offset in images.changes(key))
