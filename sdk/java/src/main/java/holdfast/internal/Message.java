package holdfast.internal;

import com.fasterxml.jackson.databind.JsonNode;

/** A message to the pod. */
public record Message(String verb, JsonNode body) {}
