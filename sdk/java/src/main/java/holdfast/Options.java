package holdfast;

import holdfast.internal.Names;
import java.util.Collections;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;

/**
 * Named settings. Immutable: each method returns a changed copy.
 *
 * @param <S> the subclass
 */
public abstract class Options<S extends Options<S>> {
    private final Map<String, Object> values;

    protected Options(Map<String, Object> values) {
        this.values = values;
    }

    protected abstract S copy(Map<String, Object> changed);

    protected final S with(String name, Object value) {
        var changed = new TreeMap<>(values);
        changed.put(name, Objects.requireNonNull(value, name));
        return copy(Collections.unmodifiableMap(changed));
    }

    protected final S with(String name, Enum<?> value) {
        return with(name, value.name().toLowerCase(Locale.ROOT));
    }

    protected final S with(String name, long value, long least, long most) {
        return with(name, Names.inRange(name, value, least, most));
    }

    /** Returns the settings under the names that holdfast uses. */
    public final Map<String, Object> options() {
        return values;
    }
}
