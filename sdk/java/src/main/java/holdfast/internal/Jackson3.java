package holdfast.internal;

import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyName;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.annotation.JsonDeserialize;
import com.fasterxml.jackson.databind.annotation.JsonNaming;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.introspect.AnnotatedMember;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import com.fasterxml.jackson.databind.introspect.JacksonAnnotationIntrospector;
import com.fasterxml.jackson.databind.module.SimpleModule;
import java.lang.annotation.Annotation;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/**
 * Shows Jackson 2 the annotations of {@code tools.jackson.databind.annotation} as its own. Release 0.3.0 ignored them and
 * stored runs depend on the JSON that it wrote, so until {@link #enabled} is set they only add names for reading.
 */
final class Jackson3 extends JacksonAnnotationIntrospector {
    static volatile boolean enabled;
    static volatile boolean readsEveryStyle;

    private static final long serialVersionUID = 1L;
    private static final String OLD = "com.fasterxml.jackson.";
    private static final String NEW = "tools.jackson.";
    private static final Set<String> WARNED = ConcurrentHashMap.newKeySet();
    private static final Map<Annotated, List<PropertyName>> JAVA_NAMES = new ConcurrentHashMap<>();
    private static final ClassValue<Optional<Class<? extends Annotation>>> COUNTERPARTS = new ClassValue<>() {
        @Override
        protected Optional<Class<? extends Annotation>> computeValue(Class<?> type) {
            try {
                return Optional.of(
                        Class.forName(type.getName().replace(OLD, NEW)).asSubclass(Annotation.class));
            } catch (ClassNotFoundException none) {
                return Optional.empty();
            }
        }
    };

    private final boolean reading;

    private Jackson3(boolean reading) {
        this.reading = reading;
    }

    static ObjectMapper install(ObjectMapper mapper) {
        return mapper.setAnnotationIntrospectors(new Jackson3(false), new Jackson3(true))
                .registerModule(new SimpleModule("holdfast-jackson3").setDeserializerModifier(new JavaNames()));
    }

    @Override
    @SuppressWarnings("checkstyle:MethodName")
    protected <A extends Annotation> A _findAnnotation(Annotated element, Class<A> type) {
        if (type == JsonDeserialize.class) { // so that checking a type for reading also refuses its serializers
            _findAnnotation(element, JsonSerialize.class);
        }
        A own = element.getAnnotation(type);
        Annotation other = own == null ? counterpart(element, type) : null;
        if (other == null) {
            return own;
        }
        String what = "the Jackson 3 annotation @" + type.getSimpleName() + " on "
                + (element instanceof AnnotatedMember member ? member.getFullName() : element.getName());
        if (!enabled && WARNED.add(what)) {
            Logs.warn(what + " does not apply to what holdfast writes; call App.useJackson3Annotations()", null);
        }
        try {
            return enabled || reading && type == JsonNaming.class ? translate(other, type) : null;
        } catch (ReflectiveOperationException e) {
            if (!enabled) {
                return null;
            }
            throw new IllegalArgumentException(what + " uses " + e.getMessage()
                    + ", which holdfast's Jackson 2 cannot execute; add @" + type.getName() + " beside it");
        }
    }

    private static Annotation counterpart(Annotated element, Class<?> type) {
        return COUNTERPARTS.get(type).map(element::getAnnotation).orElse(null);
    }

    private static <A extends Annotation> A translate(Annotation source, Class<A> type)
            throws ReflectiveOperationException {
        Map<String, Object> values = new HashMap<>(Map.of("annotationType", type, "toString", source.toString()));
        for (Method attribute : source.annotationType().getDeclaredMethods()) {
            Object value = attribute.invoke(source);
            if (!Objects.deepEquals(value, attribute.getDefaultValue())) {
                values.put(attribute.getName(), translate(value, type.getMethod(attribute.getName())));
            }
        }
        return type.cast(Proxy.newProxyInstance(
                type.getClassLoader(),
                new Class<?>[] {type},
                (proxy, method, arguments) -> values.getOrDefault(method.getName(), method.getDefaultValue())));
    }

    private static Object translate(Object value, Method attribute) throws ReflectiveOperationException {
        if (value instanceof Enum<?> constant) {
            return attribute.getReturnType().getField(constant.name()).get(null);
        } else if (value instanceof Class<?> type && type.getName().startsWith(NEW)) {
            return Class.forName(type.getName().replace(NEW, OLD).replace("databind.ext.javatime", "datatype.jsr310"));
        } else if (attribute.getGenericReturnType().getTypeName().contains(OLD)) {
            // The application's own serializer, converter or naming strategy.
            throw new ClassNotFoundException(value instanceof Class<?> type ? type.getName() : attribute.getName());
        }
        return value;
    }

    @Override
    public List<PropertyName> findPropertyAliases(Annotated member) {
        List<PropertyName> declared = super.findPropertyAliases(member);
        if (!JAVA_NAMES.containsKey(member)) {
            return declared;
        }
        List<PropertyName> aliases = new ArrayList<>(declared == null ? List.of() : declared);
        aliases.addAll(JAVA_NAMES.get(member));
        return aliases;
    }

    /** Notes the names that properties have without the naming strategy or with another, under which they may be stored. */
    private static final class JavaNames extends BeanDeserializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public List<BeanPropertyDefinition> updateProperties(
                DeserializationConfig config, BeanDescription type, List<BeanPropertyDefinition> properties) {
            if (!readsEveryStyle && counterpart(type.getClassInfo(), JsonNaming.class) == null) {
                return properties;
            }
            Map<String, Integer> uses = new HashMap<>();
            properties.forEach(property -> names(property).forEach(name -> uses.merge(name, 1, Integer::sum)));
            for (BeanPropertyDefinition property : properties) {
                if (property.getPrimaryMember() != null) {
                    var others = names(property).skip(1).filter(name -> uses.get(name) == 1);
                    JAVA_NAMES.put(
                            property.getPrimaryMember(),
                            others.map(PropertyName::new).toList());
                }
            }
            return properties;
        }

        /** The current name comes first. No strategy changes one that an annotation gives. */
        private static Stream<String> names(BeanPropertyDefinition property) {
            AnnotatedMember member = property.getPrimaryMember();
            JsonProperty given = member == null ? null : member.getAnnotation(JsonProperty.class);
            if (given != null && !given.value().isEmpty()) {
                return Stream.of(property.getName());
            }
            Stream<String> styled = Stream.of(
                            PropertyNamingStrategies.SNAKE_CASE,
                            PropertyNamingStrategies.UPPER_SNAKE_CASE,
                            PropertyNamingStrategies.UPPER_CAMEL_CASE,
                            PropertyNamingStrategies.KEBAB_CASE,
                            PropertyNamingStrategies.LOWER_CASE,
                            PropertyNamingStrategies.LOWER_DOT_CASE)
                    .filter(style -> readsEveryStyle)
                    .map(style -> style.nameForField(null, null, property.getInternalName()));
            return Stream.concat(Stream.of(property.getName(), property.getInternalName()), styled)
                    .distinct();
        }
    }
}
