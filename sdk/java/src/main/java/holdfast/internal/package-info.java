/** The worker's implementation. It is not part of the API and changes without notice. */
package holdfast.internal;
