"""The response to a gated read that timed out, which the backend gives too: see `codec.timeouts`."""

from tidegate.codec.timeouts import ClusterFacts, ends_by_reset, needs_request_body, timeout_response

__all__ = ["ClusterFacts", "ends_by_reset", "needs_request_body", "timeout_response"]
