/** Runs tasks in unit tests, without any service; see {@link holdfast.testing.Runner}. */
package holdfast.testing;
