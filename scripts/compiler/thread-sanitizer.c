// SPDX-License-Identifier: Apache-2.0

// Adapts Thread Sanitizer to Swift. It cannot see how the prebuilt runtime orders memory accesses, and would report
// races in correct code. `scripts/test-sanitized` links this file into the programs.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>

#define SELF __attribute__((swift_context))
#define SWIFT __attribute__((swiftcall))
#define ASYNC __attribute__((swiftasynccall))
#define LOCK_SLOW "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define UNLOCK_SLOW "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"

// Tools of the build are linked without the sanitizer.
__attribute__((weak)) void __tsan_acquire(void *address) {}
__attribute__((weak)) void __tsan_release(void *address) {}

static SWIFT void *(*current_task)(void);
static ASYNC void (*await_continuation)(void *);
static SWIFT void (*lock_slow)(uint32_t, SELF void *);
static SWIFT void (*unlock_slow)(SELF void *);

__attribute__((constructor)) static void find_originals(void) {
  current_task = dlsym(RTLD_NEXT, "swift_task_getCurrent");
  await_continuation = dlsym(RTLD_NEXT, "swift_continuation_await");
  lock_slow = dlsym(RTLD_NEXT, LOCK_SLOW);
  unlock_slow = dlsym(RTLD_NEXT, UNLOCK_SLOW);
}

// If a continuation was resumed before its task could suspend, the runtime reports the release, but not the acquire.
ASYNC void swift_continuation_await(void *continuation) {
  __tsan_acquire(current_task());
  return await_continuation(continuation);
}

// Our dependencies use Swift's `Mutex`, which the kernel hands over when it is contended.
SWIFT void wrapped_lock_slow(uint32_t thread, SELF void *lock) __asm__(LOCK_SLOW);
SWIFT void wrapped_lock_slow(uint32_t thread, SELF void *lock) {
  lock_slow(thread, lock);
  __tsan_acquire(lock);
}

SWIFT void wrapped_unlock_slow(SELF void *lock) __asm__(UNLOCK_SLOW);
SWIFT void wrapped_unlock_slow(SELF void *lock) {
  __tsan_release(lock);
  unlock_slow(lock);
}

// Swift reports each `inout` argument as a write. An empty value has an undefined address, on which the sanitizer
// crashes. So drop these reports; the actual reads and writes are still checked.
void __wrap___tsan_external_write(void *address, void *caller, void *tag) {}
