"""The connections that watch each broker."""
