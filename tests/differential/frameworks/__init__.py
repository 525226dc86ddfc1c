"""Made-up applications, and the real loaders of Spring Boot, Quarkus and Strimzi that say what they mean."""
