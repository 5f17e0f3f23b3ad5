package guides;

import static guides.Tasks.ONBOARD;
import static guides.Tasks.SEND_EMAIL;
import static guides.Tasks.VERIFY;
import static guides.Tasks.app;
import static org.junit.jupiter.api.Assertions.assertEquals;

import guides.Tasks.User;
import holdfast.testing.Runner;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Tests that need no servers. */
class TasksTest {
    // docs/guides/testing.md
    @Test
    void onboardingSendsTwoEmails() {
        List<String> sent = new ArrayList<>();
        var runner = new Runner(app()).tool(SEND_EMAIL, (op, email) -> {
            sent.add(email.subject());
            return null;
        });
        runner.start(ONBOARD, new User("ada@example.com")).result();
        assertEquals(List.of("Welcome", "Tips"), sent);
    }

    @Test
    void checkPassesOrExpires() {
        var run = new Runner(app()).start(VERIFY, null);
        run.signal("checked", "passed");
        assertEquals("passed", run.result());
        assertEquals("expired", new Runner(app()).start(VERIFY, null).result());
    }
}
