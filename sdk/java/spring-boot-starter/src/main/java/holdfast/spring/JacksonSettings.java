package holdfast.spring;

import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.databind.MapperFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.PropertyNamingStrategy;
import holdfast.internal.Logs;
import holdfast.internal.Values;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.springframework.beans.BeanUtils;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;

/** Applies those {@code spring.jackson} properties to the values of tasks that cannot alter one, and names the others. */
final class JacksonSettings {
    private static final String WAY_OUT = "; use annotations, and set holdfast.jackson-properties=false";

    private JacksonSettings() {}

    static void install(Environment environment, boolean enabled) {
        Values.configure(mapper -> {
            // The mapper is static, and may have the settings of an earlier context.
            mapper.setPropertyNamingStrategy(null).setDefaultPropertyInclusion(JsonInclude.Value.empty());
            mapper.setConfig(mapper.getDeserializationConfig()
                    .without(
                            MapperFeature.ACCEPT_CASE_INSENSITIVE_PROPERTIES,
                            MapperFeature.ACCEPT_CASE_INSENSITIVE_ENUMS));
            for (String prefix : enabled ? List.of("spring.jackson2", "spring.jackson") : List.<String>of()) {
                Binder.get(environment)
                        .bind(prefix, Bindable.mapOf(String.class, String.class))
                        .orElse(Map.of())
                        .forEach((key, value) -> apply(mapper, prefix + "." + key, letters(key), value.strip()));
            }
        });
    }

    /** Spring accepts several spellings of a name. */
    private static String letters(String name) {
        return name.replaceAll("[-_.]", "").toLowerCase(Locale.ROOT);
    }

    private static void apply(ObjectMapper mapper, String property, String key, String value) {
        boolean on = letters(value).matches("true|on|yes|1");
        if (key.equals("propertynamingstrategy")) {
            mapper.setPropertyNamingStrategy(strategy(property, value));
        } else if (key.equals("defaultpropertyinclusion") && letters(value).equals("nonnull")) {
            // A map keeps its null entries.
            mapper.setDefaultPropertyInclusion(
                    JsonInclude.Value.construct(JsonInclude.Include.NON_NULL, JsonInclude.Include.ALWAYS));
        } else if (key.equals("mapperacceptcaseinsensitiveproperties")) {
            mapper.setConfig(
                    mapper.getDeserializationConfig().with(MapperFeature.ACCEPT_CASE_INSENSITIVE_PROPERTIES, on));
        } else if (key.equals("mapperacceptcaseinsensitiveenums")) {
            mapper.setConfig(mapper.getDeserializationConfig().with(MapperFeature.ACCEPT_CASE_INSENSITIVE_ENUMS, on));
        } else if (key.startsWith("visibility") || on && key.endsWith("wraprootvalue")) {
            throw new IllegalStateException(
                    property + " cannot apply to holdfast's values, so their fields could be null" + WAY_OUT);
        } else {
            Logs.warn(property + " does not apply to the values of tasks and tools, which are stored exactly", null);
        }
    }

    private static PropertyNamingStrategy strategy(String property, String name) {
        try {
            return (PropertyNamingStrategy)
                    (name.contains(".")
                            ? BeanUtils.instantiateClass(
                                    ClassUtils.forName(name.replace("tools.jackson.", "com.fasterxml.jackson."), null))
                            : PropertyNamingStrategies.class.getField(name).get(null));
        } catch (ReflectiveOperationException | ClassCastException e) {
            throw new IllegalStateException(
                    property + ": " + name + " is not a naming strategy of Jackson 2" + WAY_OUT, e);
        }
    }
}
