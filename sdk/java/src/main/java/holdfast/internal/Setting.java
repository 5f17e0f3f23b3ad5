package holdfast.internal;

import java.util.List;

/** The settings that each version of the defaults turns on. */
public enum Setting {
    // BEGIN scripts/sdk-tables: settings
    PRESERVE_TYPES("0.6", "0.7"),
    UNLIMITED_ATTEMPTS("0.6", "0.7"),
    UNLIMITED_TOOL_ATTEMPTS("0.6", "0.7"),
    INHERIT_ATTEMPTS("0.6", "0.7"),
    LONG_BACKOFF("0.6", "0.7"),
    FREE_RETRY_AFTER("0.6", "0.7"),
    RETRY_NOW("0.6", "0.7"),
    WAIT_WHEN_DIVERGED("0.6", "0.7"),
    HOLD_ON_FAILURE("0.6", "0.7"),
    DECLARE_DEFAULTS("0.6", "0.7"),
    LIMITED_SLOTS("0.6", "0.7"),
    PARALLEL_BUILDS("0.6", "0.7"),
    SURVIVE_DISCONNECT("0.6", "0.7"),
    OWNED_NAMES("0.7"),
    RETIRE_WHEN_STUCK("0.7"),
    TOOLS_OF_OTHER_PODS("0.6", "0.7"),
    STRICT_AWAIT("0.6", "0.7"),
    EXACT_RETRY_RULES("0.6", "0.7"),
    STRICT_ENTITY_STATE("0.6", "0.7"),
    STRICT_ENTITY_EVENTS("0.6", "0.7"),
    GIVE_WAY("0.7"),
    MOVE_AFTER_ERROR("0.7"),
    WAIT_FOR_ACCOUNT("0.7"),
    WAIT_FOR_CANCELLED("0.7"),
    LIMIT_RETRY_AFTER("0.7");

    public static final List<String> VERSIONS = List.of("0.5", "0.6", "0.7");
    // END scripts/sdk-tables

    final List<String> versions;

    Setting(String... versions) {
        this.versions = List.of(versions);
    }
}
