import com.sun.source.tree.ClassTree;
import com.sun.source.tree.CompilationUnitTree;
import com.sun.source.tree.MethodTree;
import com.sun.source.tree.ModifiersTree;
import com.sun.source.tree.Tree;
import com.sun.source.tree.VariableTree;
import com.sun.source.util.JavacTask;
import com.sun.source.util.Trees;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import javax.lang.model.element.Modifier;
import javax.tools.ToolProvider;

/** Prints the public declarations in the given source folders as Markdown. It only parses, so it needs no class path. */
public final class JavaApi {
    private final Trees trees;
    private final CompilationUnitTree unit;
    private final String source;

    private JavaApi(Trees trees, CompilationUnitTree unit) throws IOException {
        this.trees = trees;
        this.unit = unit;
        this.source = unit.getSourceFile().getCharContent(false).toString();
    }

    public static void main(String[] folders) throws IOException {
        List<Path> paths = new ArrayList<>();
        for (String folder : folders) {
            try (var all = Files.walk(Path.of(folder))) {
                all.filter(path -> path.toString().endsWith(".java")
                                && !path.toString().contains("/internal/"))
                        .sorted(Comparator.comparing(Path::getParent).thenComparing(Path::getFileName))
                        .forEach(paths::add);
            }
        }
        var compiler = ToolProvider.getSystemJavaCompiler();
        var files = compiler.getStandardFileManager(null, null, StandardCharsets.UTF_8);
        var task =
                (JavacTask) compiler.getTask(null, files, null, null, null, files.getJavaFileObjectsFromPaths(paths));
        String section = "";
        for (CompilationUnitTree unit : task.parse()) {
            for (Tree tree : unit.getTypeDecls()) {
                String code = new JavaApi(Trees.instance(task), unit).describe(tree, false);
                if (code.isEmpty()) {
                    continue;
                }
                if (!section.equals(unit.getPackageName().toString())) {
                    section = unit.getPackageName().toString();
                    System.out.printf("%n## %s%n", section);
                }
                System.out.printf("%n### %s%n%n```java%n%s```%n", ((ClassTree) tree).getSimpleName(), code);
            }
        }
    }

    /** Returns the comment and the declaration, or nothing if it is not public. */
    private String describe(Tree tree, boolean inInterface) {
        String code = declaration(tree, inInterface);
        String comment = code.isEmpty() ? null : trees.getDocComment(trees.getPath(unit, tree));
        if (comment == null) {
            return code;
        }
        String plain = comment.strip()
                .replaceAll("\\{@(?:code|link) #?([^{}]*)}", "$1")
                .replace("<p>", "");
        return plain.contains("@hidden")
                ? ""
                : plain.replaceAll("(?m)^ ?", "// ").replace("// \n", "//\n") + "\n" + code;
    }

    private String declaration(Tree tree, boolean inInterface) {
        int end = (int) trees.getSourcePositions().getEndPosition(unit, tree);
        if (tree instanceof MethodTree method && isPublic(method.getModifiers(), inInterface)) {
            return text(tree, method.getBody() == null ? end - 1 : start(method.getBody())) + ";\n";
        }
        if (tree instanceof VariableTree field && isPublic(field.getModifiers(), inInterface)) {
            return text(tree, end).replaceFirst("(?s)( =.*|;)$", "") + ";\n";
        }
        if (!(tree instanceof ClassTree type) || !isPublic(type.getModifiers(), inInterface)) {
            return "";
        }
        boolean isInterface = type.getKind() == Tree.Kind.INTERFACE || type.getKind() == Tree.Kind.ANNOTATION_TYPE;
        List<String> members = type.getMembers().stream()
                .map(member -> describe(member, isInterface).replaceAll("(?m)^(?=.)", "    "))
                .filter(member -> !member.isEmpty())
                .toList();
        int body = source.indexOf(" {", source.indexOf(" " + type.getSimpleName(), start(type)));
        return text(type, body) + " {\n" + String.join("\n", members) + "}\n";
    }

    private static boolean isPublic(ModifiersTree modifiers, boolean inInterface) {
        return inInterface
                ? !modifiers.getFlags().contains(Modifier.PRIVATE)
                : modifiers.getFlags().contains(Modifier.PUBLIC);
    }

    private int start(Tree tree) {
        return (int) trees.getSourcePositions().getStartPosition(unit, tree);
    }

    private String text(Tree tree, int end) {
        String lines = source.substring(source.lastIndexOf('\n', start(tree)) + 1, end);
        return lines.stripTrailing().stripIndent().replaceAll("@(Override|SuppressWarnings|SafeVarargs).*\n", "");
    }
}
