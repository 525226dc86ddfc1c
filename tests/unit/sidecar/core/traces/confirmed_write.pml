/* ARCHITECTURE.md, "Why a confirmed write is applied", as a model for Spin. test_model.py runs it.
 *
 * Strangers create and delete one topic, and append other records. At any moment, the sidecar's client creates that
 * topic, or repeats a deletion that adds no record. When the response is released as confirmed, every listed broker
 * must have applied the write.
 *
 * Invariants 1 and 2 concern each broker on its own, so only the first broker is modelled in full. It publishes an
 * image of any number of batches, and applies the image in steps. The second broker is there for invariant 3. It is
 * unfenced by a record, it may stop responding, and it is confirmed only if it has the write. To save states, a run
 * has either the second broker, or strangers who write the topic.
 *
 * A request is answered as soon as it is sent. A late response is the case in which the log and the broker move on
 * before the sidecar's next step.
 *
 * Left out:
 * - ACLs, credentials, new partitions, and the records of the sidecar's other writes (test_older_objects.py has these)
 * - responses that are released unconfirmed, pending writes, and clusters without the log head or without offsets
 * - a restart that the sidecar has not noticed yet, elections, and logs of more than OFFSET_MAX records
 */

/* Each weakening leaves out a part of one invariant. Select one with `spin -DWEAKENING=name`. */
mtype = {
  none,
  one_higher_report,           /* 1: one report above the write's offset is enough */
  report_of_former_process,    /* 1: the two reports may come from different processes */
  every_check_counts,          /* 2 */
  check_before_visible,        /* 2: a check is sent before the broker has reported the write's offset */
  room_for_a_deletion,         /* 2: one more spare record may follow the offset that the broker has applied */
  room_to_come_and_go,         /* 2: one more spare record may follow the offset at which the topic was absent */
  no_check_is_a_pass,          /* 2: a write without checks is confirmed once it is visible */
  list_from_start_of_hold,     /* 3: any list that includes the write is recent enough */
  silent_broker_not_awaited    /* 3 */
};
#define weak(name) (WEAKENING == name)

#define OFFSET_MAX 6
#define TOPIC_RECORDS 2
#define UNKNOWN (-1)
#define NEVER 9
#define max(a, b) (a > b -> a : b)

/* The log. A topic's id is one more than the offset of its first record, and 0 stands for no topic. */
short head;
byte topic_at[OFFSET_MAX + 1];
bool is_inside_batch[OFFSET_MAX + 1];
bool has_second_broker;
short unfenced_at = NEVER;

/* The write. All topics with an id below `written_id` are older. */
mtype:kind = { unsent, creation, repeated_deletion };
mtype:kind write = unsent;
short written_at;
byte written_id;
bool has_replica;

/* The first broker */
short visible;
bool is_applying;
byte log_id;

/* The second broker */
bool second_has_write;
bool second_is_silent;

/* The sidecar */
short write_head = UNKNOWN;
short reported = UNKNOWN;
short applied = UNKNOWN;
short absent_from = UNKNOWN;
bool has_passed;
bool second_is_listed;
bool second_is_confirmed;
short listed_at;
short confirmed_at = UNKNOWN;

inline append(id) {
  head++;
  topic_at[head] = id
}

inline create_topic() {
  append(0);
  is_inside_batch[head] = true;
  append(head)
}

#define has_room(records) (head + records <= OFFSET_MAX)
#define wanted_id (topic_at[visible] == written_id && write == creation && !has_replica -> 0 : topic_at[visible])

/* Invariant 1, as in `positions.reported` */
#define is_confirmed_by_offset (applied >= write_head || (weak(one_higher_report) && reported > write_head))

/* Invariant 2, as in `older_objects.rules_out_older` */
#define spare_since(offset) (write_head - offset - TOPIC_RECORDS)
#define is_older_ruled_out \
  ((applied != UNKNOWN && spare_since(applied) < 1 + weak(room_for_a_deletion)) || \
   (absent_from != UNKNOWN && spare_since(absent_from) < 1 + TOPIC_RECORDS + weak(room_to_come_and_go)) || \
   weak(every_check_counts))
#define may_check \
  (write_head != UNKNOWN && (reported >= write_head || weak(check_before_visible)) && \
   (write == creation -> is_older_ruled_out : weak(no_check_is_a_pass)))
/* ListOffsets names no topic id, and a broker without a replica is not asked. */
#define passes_check (!has_replica || log_id != 0)

/* Invariant 3, as in `HeldWrite.try_complete` */
#define awaits_second (second_is_listed && !second_is_confirmed && !(second_is_silent && weak(silent_broker_not_awaited)))
#define is_everywhere (write_head != UNKNOWN && (is_confirmed_by_offset || has_passed) && !awaits_second)
#define has_recent_list \
  (!has_second_broker || listed_at >= (weak(list_from_start_of_hold) -> write_head : confirmed_at))

/* The truth. A topic that was deleted again counts as applied once the broker no longer lists it. */
#define holds_older (log_id != 0 && log_id < written_id && (write != creation || topic_at[visible] != 0))
#define lacks_log (has_replica && topic_at[visible] == written_id && log_id != written_id)
#define first_has_write (visible >= written_at && !holds_older && !lacks_log)

inline note_confirmation() {
  if
  :: !is_everywhere -> confirmed_at = UNKNOWN
  :: is_everywhere && has_second_broker && confirmed_at == UNKNOWN -> confirmed_at = max(reported, write_head)
  :: else
  fi
}

/* The broker never goes back, so the earlier images are erased to save states. */
inline publish(offset) {
  do
  :: visible < offset -> topic_at[visible] = 0; is_inside_batch[visible] = false; visible++
  :: else -> break
  od;
  is_applying = true
}

inline notice_restart() {
  reported = (weak(report_of_former_process) -> reported : UNKNOWN);
  applied = UNKNOWN;
  absent_from = UNKNOWN;
  has_passed = false;
  note_confirmation()
}

/* The first broker publishes its next image, or a new process finds the logs on disk and publishes its first. */
#define IMAGE_AT(offset) \
  :: d_step { visible < offset && offset <= head && !is_inside_batch[offset] && !is_applying -> publish(offset) } \
  :: d_step { visible < offset && offset <= head && !is_inside_batch[offset] && !has_second_broker -> \
       publish(offset); notice_restart() }

active proctype world() {
  bool all_have_write;

  if
  :: topic_at[0] = 1; log_id = 1
  :: has_second_broker = true
  :: skip
  fi;
end:
  do
  /* Strangers write, and the second broker is unfenced. */
  :: d_step { has_room(1) -> append(topic_at[head - 1]) }
  :: d_step { !has_second_broker && has_room(1) && topic_at[head] != 0 -> append(0) }
  :: d_step { !has_second_broker && has_room(TOPIC_RECORDS) && topic_at[head] == 0 -> create_topic() }
  :: d_step { has_second_broker && has_room(1) && unfenced_at == NEVER ->
       append(topic_at[head - 1]); unfenced_at = head }

  /* The client writes. */
  :: d_step { write == unsent && has_room(TOPIC_RECORDS) && topic_at[head] == 0 ->
       create_topic(); write = creation; written_at = head; written_id = head; has_replica = true }
  :: d_step { write == unsent && has_room(TOPIC_RECORDS) && topic_at[head] == 0 ->
       create_topic(); write = creation; written_at = head; written_id = head }
  :: d_step { write == unsent && topic_at[head] == 0 ->
       write = repeated_deletion; written_at = head; written_id = head + 1 }

  /* The first broker publishes an image, removes a log, creates a log, and is done with the image. */
  IMAGE_AT(1) IMAGE_AT(2) IMAGE_AT(3) IMAGE_AT(4) IMAGE_AT(5) IMAGE_AT(6)
  :: d_step { is_applying && log_id != 0 && log_id != wanted_id -> log_id = 0 }
  :: d_step { is_applying && log_id == 0 && wanted_id != 0 -> log_id = wanted_id }
  :: d_step { is_applying && log_id == wanted_id -> is_applying = false }

  /* The sidecar probes it, asks it whether the name is free, reads the log head, and sends the check. */
  :: d_step { visible > reported -> applied = reported; reported = visible; note_confirmation() }
  :: d_step { write_head == UNKNOWN && absent_from == UNKNOWN && topic_at[visible] == 0 -> absent_from = reported }
  :: d_step { write != unsent && write_head == UNKNOWN -> write_head = head; note_confirmation() }
  :: d_step { may_check && passes_check -> has_passed = true; note_confirmation() }

  /* The second broker stops responding, or applies the write and is confirmed. */
  :: d_step { second_is_listed && !second_has_write -> second_is_silent = !second_is_silent; note_confirmation() }
  :: d_step { second_is_listed && !second_is_silent && write_head != UNKNOWN ->
       second_has_write = true; second_is_confirmed = true; note_confirmation() }

  /* The first broker lists the brokers. The list counts from the offset that the broker has reported before. */
  :: d_step { has_second_broker && write_head != UNKNOWN && reported > listed_at ->
       listed_at = reported; second_is_listed = unfenced_at <= visible; note_confirmation() }

  /* The response is released. No proxy can await a broker that was unfenced above all offsets that it knew. */
  :: d_step { is_everywhere && has_recent_list ->
       all_have_write = first_has_write && (second_has_write || unfenced_at > confirmed_at);
       assert(all_have_write);
       all_have_write = false }
  od
}
