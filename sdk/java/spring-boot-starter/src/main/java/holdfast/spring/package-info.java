/** Runs tasks and tools in a Spring Boot application. Start with {@link holdfast.spring.HoldfastTask}. */
package holdfast.spring;
