"""Kafka Streams, Spring Boot and Kafka Connect beside a late broker, directly and through the sidecar."""
