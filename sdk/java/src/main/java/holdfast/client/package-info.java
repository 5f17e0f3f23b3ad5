/** Submits tasks and reads their results; see {@link holdfast.client.Client}. */
package holdfast.client;
