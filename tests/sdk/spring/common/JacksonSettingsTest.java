package common;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import holdfast.internal.Json;
import holdfast.internal.Values;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class JacksonSettingsTest {
    record Invoice(String cardToken, String note) {}

    static final Invoice INVOICE = new Invoice("t", null);

    static void start(Map<String, String> properties) {
        properties.forEach(System::setProperty);
        try {
            StarterTest.start(Object.class).close();
        } finally {
            properties.keySet().forEach(System::clearProperty);
        }
    }

    static Invoice read(String field) {
        return Values.decode(Json.object(field, "t"), Values.type(Invoice.class));
    }

    @AfterEach
    void reset() {
        start(Map.of());
    }

    @Test
    void propertiesApplyAndStoredValuesSurviveTheirChange() {
        start(Map.of(
                "spring.jackson.property-naming-strategy", "SNAKE_CASE",
                "spring.jackson.default-property-inclusion", "non_null",
                "spring.jackson.mapper.ACCEPT_CASE_INSENSITIVE_PROPERTIES", "true"));
        assertEquals("{\"card_token\":\"t\"}", Json.text(Values.plain("it", INVOICE)));
        assertEquals(INVOICE, read("Card_tokeN"));
        assertEquals(INVOICE, read("cardToken"));
        reset();
        assertEquals("{\"cardToken\":\"t\",\"note\":null}", Json.text(Values.plain("it", INVOICE)));
        assertEquals(INVOICE, read("card_token"));
    }

    @Test
    void aPropertyWhoseAbsenceWouldLoseFieldsIsRefused() {
        String name = "spring.jackson.visibility.field";
        var error = assertThrows(org.springframework.beans.BeansException.class, () -> start(Map.of(name, "any")));
        assertTrue(error.getMostSpecificCause().getMessage().contains(name));
        start(Map.of(name, "any", "holdfast.jackson-properties", "false"));
    }
}
