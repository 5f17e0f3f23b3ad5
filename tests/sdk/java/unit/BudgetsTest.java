package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.annotation.JsonAlias;
import com.fasterxml.jackson.annotation.JsonInclude;
import holdfast.Tool;
import holdfast.internal.Json;
import holdfast.internal.Readings;
import java.util.Map;
import java.util.UUID;
import org.junit.jupiter.api.Test;

class BudgetsTest {
    record Refund(@JsonAlias("amount") long cents, UUID account, long customer) {}

    record Refunded(
            @JsonInclude(JsonInclude.Include.NON_DEFAULT) long cents,
            @JsonInclude(JsonInclude.Include.NON_NULL) Long fee) {}

    private static final Tool<Refund, Refunded> REFUND = Tool.of("refund", Refund.class, Refunded.class);

    @Test
    void theOtherSpellingsOfAnAmountOrKeyAreDeclared() {
        assertEquals(
                Json.object("budget_aliases", "/amount", "budget_key_type", "uuid"),
                Readings.of(REFUND.inputType(), Map.of("budget", 1, "budget_of", "/cents", "key_by", "/account")));
        assertEquals(
                Json.object("budget_key_type", "number"),
                Readings.of(REFUND.inputType(), Map.of("key_budget", 1, "key_by", "/customer")));
    }

    @Test
    void anOmittedCostOfZeroIsWritten() {
        assertEquals("{\"cents\":0}", Json.text(Readings.withZero(Json.object(), REFUND.outputType(), "/cents")));
        assertEquals(Json.object(), Readings.withZero(Json.object(), REFUND.outputType(), "/fee"));
    }
}
