package holdfast;

/** The request and result of the call that a compensation must undo. */
public record Compensation<I, O>(I request, O result) {}
