/* ARCHITECTURE.md, "Why a routed read is never stale", as a model for Spin. test_model.py runs it.
 *
 * One session makes any number of writes and reads. One more read arrives at any moment, and must show all that the
 * session has seen by then. Until that read arrives, `bound` is the session's; afterwards it is the read's copy. The
 * fast path is the case in which the read is sent in the step after it has arrived.
 *
 * The read is answered as soon as it is sent. That is the worst case, because an image only grows while its connection
 * lives. "The probe was sent after ..." is a flag of the probe, which a later promise or connection clears.
 *
 * Left out:
 * - clocks: the lease check is an oracle that knows whether a leader is deposed, so no head is tentative
 * - applied offsets, tokens and stamps, the level `linearizable`, and the write barrier
 * - reads that are sent unproven, pipelined reads, and more than one response under way
 * - a third broker, restarts of broker 1, more than one record or election, and a log that is recreated
 */

/* Each weakening leaves out a part of one invariant. Select one with `spin -DWEAKENING=name`. */
mtype = {
  none,
  record_after_delivery,        /* 1: a client may act on a response before the bound covers the response */
  earlier_head_probe,           /* 2: a head probe resolves a promise that was made after the probe was sent */
  earlier_position_probe,       /* 2: the same for a position probe */
  no_head_after_restart,        /* 2: a promise stays with a broker whose process may have ended */
  no_lease_check,               /* 3: only a later epoch refuses a deposed leader */
  position_for_any_connection,  /* 4: a position also counts for a connection that was opened after the probe */
  position_kept_after_restart,  /* 4 */
  offset_ignored,               /* 5 */
  promises_ignored,             /* 5 */
  copy_before_arrival           /* 5: the read copies the bound before it has arrived */
};
#define weak(name) (WEAKENING == name)

#define BROKERS 2
#define RESTARTING 0    /* this broker restarts, any number of times */
#define OFFSET_MAX 1
#define CONTROLLER BROKERS
#define NONE 9
#define max(a, b) (a > b -> a : b)

/* The cluster */
byte head;
byte deposed_head = NONE;
byte image[BROKERS];

/* The network. A connection is dead once its process has ended, whether or not the sidecar has noticed. */
bool probe_connection_dead[BROKERS];
bool read_connection_dead[BROKERS];

bool probed[BROKERS];
bool probed_after_promise[BROKERS];
bool probed_after_connect[BROKERS];
byte probe_response[BROKERS] = NONE;

bool head_probed;
bool head_probed_after_promise;
bool head_is_deposed;
byte head_response = NONE;

/* The response to an earlier read, or to a write if the CONTROLLER is its source */
byte response = NONE;
byte source;
bool source_has_ended;
bool is_delivered;

/* The sidecar */
byte bound;
bool head_promised;
bool broker_promised[BROKERS];
byte position[BROKERS];
bool position_covers[BROKERS];
bool knows_new_epoch;

/* The read that is checked, and the truth */
bool has_arrived;
bool has_copied;
byte seen;

inline promise_head() {
  head_promised = true;
  head_probed_after_promise = false
}

inline forget_response() {
  response = NONE;
  source = 0;
  source_has_ended = false;
  is_delivered = false
}

inline record_response() {
  if
  :: has_copied
  :: !has_copied && (source == CONTROLLER || (source_has_ended && !weak(no_head_after_restart))) -> promise_head()
  :: else -> broker_promised[source] = true; probed_after_promise[source] = false
  fi;
  forget_response()
}

inline forget_probe(k) {
  probed[k] = false;
  probed_after_promise[k] = false;
  probed_after_connect[k] = false;
  probe_response[k] = NONE
}

inline forget_head_probe() {
  head_probed = false;
  head_probed_after_promise = false;
  head_is_deposed = false;
  head_response = NONE
}

inline take_position(k) {
  position[k] = max(position[k], probe_response[k]);
  position_covers[k] = position_covers[k] || probed_after_connect[k];
  if
  :: broker_promised[k] && (probed_after_promise[k] || weak(earlier_position_probe)) ->
     bound = max(bound, probe_response[k]);
     broker_promised[k] = false
  :: else
  fi;
  forget_probe(k)
}

inline notice_restart(k) {
  probe_connection_dead[k] = false;
  forget_probe(k);
  if
  :: !weak(position_kept_after_restart) -> position[k] = 0; position_covers[k] = false
  :: else
  fi;
  if
  :: broker_promised[k] && !weak(no_head_after_restart) -> broker_promised[k] = false; promise_head()
  :: else
  fi;
  source_has_ended = source_has_ended || (response != NONE && source == k)
}

inline take_head() {
  if
  :: head_is_deposed && knows_new_epoch
  :: else ->
     /* With the lease check, epochs decide nothing, and would only add states. */
     knows_new_epoch = knows_new_epoch || (weak(no_lease_check) && deposed_head != NONE && head_response > deposed_head);
     if
     :: head_promised && (head_probed_after_promise || weak(earlier_head_probe)) ->
        bound = max(bound, head_response);
        head_promised = false
     :: else
     fi
  fi;
  forget_head_probe()
}

/* Invariant 5, as in `bounds.satisfies` */
#define counts(k) (position_covers[k] || weak(position_for_any_connection))
#define has_offset(k) (bound == 0 || (counts(k) && position[k] >= bound) || weak(offset_ignored))
#define keeps_promises(k) \
  ((!head_promised && !broker_promised[1 - k] && (!broker_promised[k] || counts(k))) || weak(promises_ignored))

#define STEPS_OF_BROKER(k) \
  /* It replays a record, or restarts and is behind. */ \
  :: d_step { image[k] < head -> image[k]++ } \
  :: d_step { k == RESTARTING -> image[k] = 0; probe_connection_dead[k] = true; read_connection_dead[k] = true } \
  /* The sidecar reconnects. */ \
  :: d_step { read_connection_dead[k] -> \
       read_connection_dead[k] = false; position_covers[k] = false; probed_after_connect[k] = false } \
  :: d_step { probe_connection_dead[k] -> notice_restart(k) } \
  /* A probe is sent, answered, and received. */ \
  :: d_step { !probed[k] -> \
       probed[k] = true; probed_after_promise[k] = broker_promised[k]; probed_after_connect[k] = !position_covers[k] } \
  :: d_step { probed[k] && probe_response[k] == NONE && !probe_connection_dead[k] -> probe_response[k] = image[k] } \
  :: d_step { probe_response[k] != NONE -> take_position(k) } \
  /* It answers an earlier read, or the read that is checked. */ \
  :: d_step { !has_arrived && response == NONE && !read_connection_dead[k] -> response = image[k]; source = k } \
  :: d_step { has_arrived && has_offset(k) && keeps_promises(k) && !read_connection_dead[k] -> assert(image[k] >= seen) }

active proctype world() {
end:
  do
  STEPS_OF_BROKER(0)
  STEPS_OF_BROKER(1)

  /* Somebody else writes, the session writes, or the leader is deposed. */
  :: d_step { head < OFFSET_MAX -> head++ }
  :: d_step { head < OFFSET_MAX && !has_arrived && response == NONE -> head++; response = head; source = CONTROLLER }
  :: d_step { deposed_head == NONE -> deposed_head = head }

  /* A response is delivered. */
  :: d_step { response != NONE && !is_delivered && !has_arrived ->
       seen = max(seen, response);
       if
       :: weak(record_after_delivery) -> is_delivered = true
       :: else -> record_response()
       fi }
  :: d_step { is_delivered -> record_response() }

  /* The head is probed. The present leader answers, or the deposed one. */
  :: d_step { !head_probed -> head_probed = true; head_probed_after_promise = head_promised }
  :: d_step { head_probed && head_response == NONE -> head_response = head }
  :: d_step { head_probed && head_response == NONE && deposed_head != NONE ->
       if
       :: weak(no_lease_check) -> head_response = deposed_head; head_is_deposed = true
       :: else -> forget_head_probe()
       fi }
  :: d_step { head_response != NONE -> take_head() }

  /* The read that is checked arrives. */
  :: d_step { weak(copy_before_arrival) && !has_copied -> has_copied = true }
  :: d_step { !has_arrived -> has_arrived = true; has_copied = true; forget_response() }
  od
}
