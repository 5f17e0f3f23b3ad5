/**
 * Durable tasks. Define a {@link holdfast.Task} or {@link holdfast.Tool}, give it a function in an {@link
 * holdfast.App}, and do its work through the {@link holdfast.Context}.
 */
package holdfast;
