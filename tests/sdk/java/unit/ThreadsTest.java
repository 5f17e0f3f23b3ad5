package unit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static unit.Tasks.ECHO;
import static unit.Tasks.HOUR;
import static unit.Tasks.assertFails;
import static unit.Tasks.start;
import static unit.Tasks.startLimited;

import holdfast.FailException;
import holdfast.Handle;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

class ThreadsTest {
    @Test
    void leavingMemoryTriggersNoHandlerAndRecordsNothing() {
        var run = start(ctx -> {
            try {
                try {
                    return ctx.signal("go", String.class);
                } catch (Exception e) {
                    return ctx.call("exception", ECHO, "");
                } catch (Throwable e) {
                    return ctx.call("throwable", ECHO, "");
                } finally {
                    ctx.call("finally", ECHO, "");
                }
            } catch (Throwable e) {
                return "swallowed";
            }
        });
        assertEquals(Set.of(), run.calls().keySet());
        run.signal("go", "went");
        assertEquals("went", run.result());
        assertEquals(Set.of("finally"), run.calls().keySet());
    }

    @Test
    void aLoopThatSwallowsEverythingDoesNotSpin() {
        var caught = new AtomicInteger();
        var run = start(ctx -> {
            while (true) {
                try {
                    return ctx.signal("go", String.class);
                } catch (Throwable e) {
                    caught.incrementAndGet();
                }
            }
        });
        run.signal("go", "went");
        assertEquals("went", run.result());
        assertEquals(100, caught.get());
    }

    @Test
    void theContextFailsOnAnotherThreadEvenIfTheExceptionIsSwallowed() {
        assertFails(start(ctx -> CompletableFuture.supplyAsync(ctx::uuid).join()), "invalid_use", "another thread");
        assertFails(
                start(ctx -> CompletableFuture.supplyAsync(ctx::uuid)
                        .exceptionally(e -> null)
                        .join()),
                "invalid_use",
                "another thread");
        assertFails(
                start(ctx -> CompletableFuture.supplyAsync(ctx.start().sleep(HOUR)::get)
                        .join()),
                "invalid_use",
                "another thread");
        assertFails(start(ctx -> ctx.step("outer", UUID.class, ctx::uuid)), "step_failed", "inside a step");
    }

    @Test
    void aLosingBranchUnwindsAndStartsNothingMore() {
        var lock = new Semaphore(1);
        var run = start(ctx -> {
            Handle<String> ship = ctx.start().branch(() -> {
                lock.acquire();
                try {
                    ctx.signal("paid", Object.class);
                } catch (Throwable ignored) {
                    // A careless handler.
                } finally {
                    lock.release();
                }
                return ctx.call("ship", ECHO, "");
            });
            ctx.race(ship, ctx.start().sleep(HOUR));
            assertEquals(
                    "invalid_use", assertThrows(FailException.class, ship::get).reason());
            return ctx.step("free", Boolean.class, lock::tryAcquire);
        });
        assertEquals(true, run.result());
        assertEquals(Set.of(), run.calls().keySet());
    }

    @Test
    void aChainOfCausesThatIsDeeperThanTheStackIsAnOrdinaryFailure() {
        Callable<Object> deep = () -> {
            var error = new IllegalStateException("deep");
            for (int i = 0; i < 20_000; i++) {
                error = new IllegalStateException("deep", error);
            }
            throw error;
        };
        assertFails(startLimited(ctx -> ctx.step("work", Object.class, deep)), "step_failed", "deep");
        assertFails(startLimited(ctx -> deep.call()), "exception", "deep");
    }

    @Test
    void branchesThatWaitForEachOtherFail() {
        var run = start(ctx -> {
            var self = new AtomicReference<Handle<Object>>();
            self.set(ctx.start().branch(() -> {
                ctx.sleep(HOUR);
                return self.get().get();
            }));
            return self.get().get();
        });
        assertFails(run, "invalid_use", "wait for each other");
    }

    @Test
    @Tag("slow")
    void aLockThatBlocksAnotherBranchFailsTheRunAndIsReleased() {
        var lock = new ReentrantLock();
        var run = startLimited(ctx -> ctx.all(Stream.of("a", "b")
                .map(name -> ctx.start().branch(() -> {
                    lock.lock();
                    try {
                        return ctx.call(name, ECHO, name);
                    } finally {
                        lock.unlock();
                    }
                }))
                .toList()));
        assertFails(run, "invalid_use", "on a lock, latch or future");
        assertFalse(lock.isLocked());
    }

    @Test
    void aCallThatALosersFinallyBlockSkipsIsReportedOnce() {
        List<String> warnings = new CopyOnWriteArrayList<>();
        var logger = java.util.logging.Logger.getLogger("holdfast");
        logger.setFilter(record -> !warnings.add(record.getMessage()));
        try {
            var run = start(ctx -> {
                Handle<Object> work = ctx.start().branch(() -> {
                    try {
                        return ctx.signal("never", Object.class);
                    } finally {
                        ctx.call("unlock", ECHO, "");
                    }
                });
                ctx.race(work, ctx.start().sleep(HOUR));
                ctx.sleep(HOUR);
                return null;
            });
            run.result();
            assertEquals(Set.of(), run.calls().keySet());
        } finally {
            logger.setFilter(null);
        }
        assertEquals(
                1,
                warnings.stream().filter(text -> text.contains("lost a race")).count());
    }

    @Test
    void threadLocalValuesReachNoOtherStepOrRun() {
        var local = new InheritableThreadLocal<String>();
        Callable<String> swap = () -> {
            String before = local.get();
            local.set("taken");
            return before;
        };
        for (int i = 0; i < 5; i++) {
            var run = start(ctx ->
                    Arrays.asList(swap.call(), ctx.step("a", String.class, swap), ctx.step("b", String.class, swap)));
            assertEquals(Arrays.asList(null, null, null), run.result());
        }
    }
}
