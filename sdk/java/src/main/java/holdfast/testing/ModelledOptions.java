package holdfast.testing;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;

/** Which options of tasks and tools the runner accepts. */
final class ModelledOptions {
    // Each of these is modelled, cannot change a result, or is refused at the point where it would.
    private static final Map<String, Set<String>> ACCEPTED = new HashMap<>();

    static {
        // BEGIN scripts/sdk-tables: accepted
        ACCEPTED.put("task", words("""
            max_in_flight max_concurrency max_per_worker rate_limit rate_period_ms rate_burst key_rate_limit
            key_rate_period_ms key_rate_burst debounce_max_ms batch_size batch_wait_ms timeout_ms max_attempts
            on_failure hook_on_cancel schedule schedule_time_zone schedule_input schedule_name schedule_renamed_from
            schedule_tenant schedule_missed schedule_overlap schedule_expire_ms schedule_jitter_ms retry_ms
            retry_max_ms signals on_diverged rollback_on mask
            """));
        ACCEPTED.put("tool", words("""
            capability max_attempts hold_on_failure retention_ms fixed_retention scope key_scope key_length
            key_secret_env key_secret_file notice replays_errors query_url poll_max_ms job_timeout_ms lookup query
            query_found query_absent state state_succeeded state_failed absent_is_final_after_ms escalate_after_ms
            tag owner owner_is spec spec_is timeout_ms max_response_bytes max_in_flight max_in_flight_total
            rate_per_s rate_burst key_by key_rate_limit key_rate_period_ms key_rate_burst approval
            approval_timeout_ms budget_of budget_default budget_of_result budget_period_ms on_cancel compensate_tool
            compensate_request remote_id remote_cancel_tool remote_cancel_request result_schema allow_private mask
            """));
        // END scripts/sdk-tables
    }

    private static final Set<String> OF_ENTITIES = words("entity key_by ordered stop_on_failure");

    final Set<String> ignored = new HashSet<>();

    private static Set<String> words(String text) {
        return Set.of(text.split("\\s+"));
    }

    void check(String kind, String name, Map<String, Object> options) {
        for (String option : options.keySet()) {
            if (!ACCEPTED.get(kind).contains(option)
                    && !(options.containsKey("entity") && OF_ENTITIES.contains(option))) {
                refuse(kind, name, option, "");
            }
        }
    }

    void refuse(String kind, String name, String option, String context) {
        if (!ignored.contains(option)) {
            throw new NotModelledException("the test runner does not model the option " + option + " of " + kind + " \""
                    + name + "\"; test it on a pod, or call ignoreOptions(\"" + option + "\")" + context);
        }
    }
}
