package holdfast.internal;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.util.JsonGeneratorDelegate;
import com.fasterxml.jackson.core.util.JsonParserDelegate;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.cfg.CoercionAction;
import com.fasterxml.jackson.databind.cfg.CoercionInputShape;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import com.fasterxml.jackson.databind.deser.AbstractDeserializer;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBase;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.DefaultDeserializationContext;
import com.fasterxml.jackson.databind.deser.std.ContainerDeserializerBase;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.databind.ser.ContextualSerializer;
import com.fasterxml.jackson.databind.type.CollectionType;
import com.fasterxml.jackson.databind.type.LogicalType;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.io.IOException;
import java.math.BigDecimal;
import java.sql.Time;
import java.sql.Timestamp;
import java.time.temporal.Temporal;
import java.time.temporal.TemporalAmount;
import java.util.ArrayList;
import java.util.Calendar;
import java.util.Comparator;
import java.util.Date;
import java.util.EnumSet;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.SortedSet;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Configures Jackson to refuse the conversions by which it would otherwise alter a value. */
final class StrictJackson {
    private StrictJackson() {}

    static ObjectMapper mapper() {
        var module = new SimpleModule("holdfast")
                .addAbstractTypeMapping(Set.class, LinkedHashSet.class) // the same order on every replay
                .addSerializer(Timestamp.class, new SqlTimes.TimestampWriter())
                .addSerializer(Time.class, new SqlTimes.TimeWriter())
                .setSerializerModifier(new SetOrder())
                .setDeserializerModifier(new TimesAsText());
        return JsonMapper.builder(Json.factory())
                .addModules(new Jdk8Module(), new JavaTimeModule(), module)
                .defaultLeniency(false)
                .enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
                .enable(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES)
                .enable(DeserializationFeature.FAIL_ON_NUMBERS_FOR_ENUMS)
                .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
                .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
                .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .disable(JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES)
                .enable(SerializationFeature.WRITE_DATES_WITH_ZONE_ID)
                .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
                .disable(SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS)
                .withCoercionConfigDefaults(
                        config -> config.setCoercion(CoercionInputShape.EmptyString, CoercionAction.Fail))
                .withCoercionConfig(
                        LogicalType.Boolean,
                        config -> config.setCoercion(CoercionInputShape.Integer, CoercionAction.Fail))
                .withCoercionConfig(
                        LogicalType.Textual,
                        config -> config.setCoercion(CoercionInputShape.Integer, CoercionAction.Fail)
                                .setCoercion(CoercionInputShape.Float, CoercionAction.Fail)
                                .setCoercion(CoercionInputShape.Boolean, CoercionAction.Fail))
                .build();
    }

    /** Names a part of the type that Jackson can never construct, or returns null. */
    static String unreadable(ObjectMapper mapper, JavaType type) {
        var context = ((DefaultDeserializationContext) mapper.getDeserializationContext())
                .createDummyInstance(mapper.getDeserializationConfig());
        try {
            return unreadable(context.findRootValueDeserializer(type), new HashSet<>());
        } catch (JsonMappingException e) {
            return e.getOriginalMessage();
        }
    }

    private static String unreadable(JsonDeserializer<?> reader, Set<JsonDeserializer<?>> seen) {
        List<JsonDeserializer<?>> parts = new ArrayList<>();
        if (reader instanceof AbstractDeserializer) {
            return reader.handledType().getName() + " is abstract and has no @JsonTypeInfo";
        } else if (reader instanceof BeanDeserializerBase bean && seen.add(bean)) {
            if (!bean.getValueInstantiator().canInstantiate()) {
                return reader.handledType().getName()
                        + " is not a record, and has no default constructor or @JsonCreator";
            }
            bean.properties()
                    .forEachRemaining(
                            field -> parts.add(field.hasValueTypeDeserializer() ? null : field.getValueDeserializer()));
        } else if (reader instanceof ContainerDeserializerBase<?> items
                && items.getContentType().getTypeHandler() == null) {
            parts.add(items.getContentDeserializer());
        }
        return parts.stream()
                .map(part -> unreadable(part, seen))
                .filter(Objects::nonNull)
                .findFirst()
                .orElse(null);
    }

    /** Refuses NaN and infinities, which Jackson writes as strings. */
    static JsonGenerator finiteNumbers(JsonGenerator generator) {
        return new JsonGeneratorDelegate(generator, false) {
            @Override
            public void writeNumber(double number) throws IOException {
                check(number);
                super.writeNumber(number);
            }

            @Override
            public void writeNumber(float number) throws IOException {
                check(number);
                super.writeNumber(number);
            }

            @Override
            public void writeArray(double[] numbers, int offset, int length) throws IOException {
                for (int i = offset; i < offset + length; i++) {
                    check(numbers[i]);
                }
                super.writeArray(numbers, offset, length);
            }

            private void check(double number) throws IOException {
                if (!Double.isFinite(number)) {
                    throw JsonMappingException.from(this, number + " is not a JSON number");
                }
            }
        };
    }

    /** Refuses numbers that overflow their type, and integers that it would round. */
    static JsonParser exactNumbers(JsonParser parser) {
        return new JsonParserDelegate(parser) {
            @Override
            public byte getByteValue() throws IOException {
                byte number = super.getByteValue();
                check(number, "byte");
                return number;
            }

            @Override
            public float getFloatValue() throws IOException {
                float number = Float.parseFloat(getText());
                check(number, "float");
                return number;
            }

            @Override
            public double getDoubleValue() throws IOException {
                double number = Double.parseDouble(getText());
                check(number, "double");
                return number;
            }

            private void check(double number, String type) throws IOException {
                boolean integer = hasToken(JsonToken.VALUE_NUMBER_INT);
                if (!Double.isFinite(number)
                        || integer && new BigDecimal(number).compareTo(new BigDecimal(getText())) != 0) {
                    throw JsonMappingException.from(this, "the number does not fit a " + type);
                }
            }
        };
    }

    /** A number does not say whether it counts seconds or milliseconds. */
    private static final class TimesAsText extends BeanDeserializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public JsonDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription type, JsonDeserializer<?> deserializer) {
            boolean time = Stream.of(Temporal.class, TemporalAmount.class, Date.class, Calendar.class)
                    .anyMatch(type.getType()::isTypeOrSubTypeOf);
            return time ? new TextOnly(deserializer) : deserializer;
        }
    }

    private static final class TextOnly extends DelegatingDeserializer {
        private static final long serialVersionUID = 1L;

        TextOnly(JsonDeserializer<?> deserializer) {
            super(deserializer);
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> deserializer) {
            return new TextOnly(deserializer);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
            boolean standard = _delegatee.getClass().getName().startsWith("com.fasterxml.");
            if (standard && parser.currentToken().isNumeric()) {
                throw JsonMappingException.from(
                        parser, "a time must be an ISO 8601 string; declare a long to receive a number");
            }
            Object value = super.deserialize(parser, context);
            if (standard && value instanceof Timestamp timestamp) {
                SqlTimes.restoreNanos(timestamp, parser.getText());
            }
            return value;
        }
    }

    /** The order of {@code Set.of} and of hash sets differs between JVMs, so a replay would see another request. */
    private static final class SetOrder extends BeanSerializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public JsonSerializer<?> modifyCollectionSerializer(
                SerializationConfig config,
                CollectionType type,
                BeanDescription description,
                JsonSerializer<?> serializer) {
            return type.isTypeOrSubTypeOf(Set.class) ? new SortingSerializer(serializer) : serializer;
        }
    }

    private static final class SortingSerializer extends JsonSerializer<Set<?>> implements ContextualSerializer {
        private final JsonSerializer<Object> serializer;

        @SuppressWarnings("unchecked")
        SortingSerializer(JsonSerializer<?> serializer) {
            this.serializer = (JsonSerializer<Object>) serializer;
        }

        @Override
        public JsonSerializer<?> createContextual(SerializerProvider provider, BeanProperty property)
                throws JsonMappingException {
            return new SortingSerializer(provider.handlePrimaryContextualization(serializer, property));
        }

        @Override
        public boolean isEmpty(SerializerProvider provider, Set<?> set) {
            return set.isEmpty();
        }

        @Override
        public void serialize(Set<?> set, JsonGenerator generator, SerializerProvider provider) throws IOException {
            serializer.serialize(ordered(set, generator), generator, provider);
        }

        @Override
        public void serializeWithType(
                Set<?> set, JsonGenerator generator, SerializerProvider provider, TypeSerializer types)
                throws IOException {
            serializer.serializeWithType(set, generator, provider, types);
        }

        private static Set<?> ordered(Set<?> set, JsonGenerator generator) {
            if (set instanceof LinkedHashSet || set instanceof SortedSet || set instanceof EnumSet) {
                return set;
            }
            var mapper = (ObjectMapper) generator.getCodec();
            Map<Object, String> texts = new IdentityHashMap<>();
            set.forEach(item -> texts.put(item, Json.text(Json.canonical(Json.node(mapper.valueToTree(item))))));
            return set.stream()
                    .sorted(Comparator.comparing(texts::get))
                    .collect(Collectors.toCollection(LinkedHashSet::new));
        }
    }
}
