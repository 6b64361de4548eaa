// SPDX-License-Identifier: Apache-2.0

// Signals between processes of the world. A thread of the receiver handles them in its own turn.

#define _GNU_SOURCE
#include "World.h"

#include <errno.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static uint64_t bit(int signal) { return UINT64_C(1) << (signal - 1); }

static uint64_t bits_of(const sigset_t *set) {
  uint64_t bits = 0;
  for (int signal = 1; signal < 64; signal++) {
    if (sigismember(set, signal) == 1) bits |= bit(signal);
  }
  return bits;
}

static bool deliver(struct thread *thread, int signal) {
  if (thread->state == UNUSED || thread->state == ENDED || thread->blocked & bit(signal)) return false;
  thread->signals |= bit(signal);
  if (thread->state == BLOCKED) {
    unlink_waiting(thread);
    thread->outcome = INTERRUPTED;
    make_runnable(thread);
  }
  return true;
}

void send_signal(struct process *process, int signal) {
  if (process->is_ended || signal < 1 || signal > 64) return;
  for (int32_t i = 0; i < WORLD->thread_limit; i++) {
    if (WORLD->threads[i].process == process && deliver(&WORLD->threads[i], signal)) return;
  }
  process->signals |= bit(signal);
}

void handle_signals(void) {
  struct thread *self = me();
  while (self->signals) {
    int signal = __builtin_ctzll(self->signals) + 1;
    self->signals &= self->signals - 1;
    struct sigaction action;
    sigaction(signal, NULL, &action);
    LOG("handles signal %d", signal);
    if (action.sa_handler == SIG_IGN) continue;
    if (action.sa_handler == SIG_DFL) {
      if (signal == SIGCHLD || signal == SIGURG || signal == SIGWINCH || signal == SIGCONT) continue;
      // Ends the process, unless the thread has blocked the signal in the meantime.
      kernel(SYS_tgkill, kernel(SYS_getpid), kernel(SYS_gettid), signal);
      continue;
    }
    int error = errno;
    uint64_t blocked = self->blocked;
    self->blocked |= bits_of(&action.sa_mask) | bit(signal);
    if (action.sa_flags & SA_SIGINFO) {
      siginfo_t info;
      memset(&info, 0, sizeof info);
      info.si_signo = signal;
      info.si_code = SI_USER;
      action.sa_sigaction(signal, &info, NULL);
    } else {
      action.sa_handler(signal);
    }
    self->blocked = blocked;
    errno = error;
  }
}

static int set_mask(int how, const sigset_t *set, sigset_t *before) {
  struct thread *self = me();
  sigset_t changed;
  if (set) {
    changed = *set;
    // The library's own signal, which shows where the thread is.
    if (how != SIG_UNBLOCK) sigdelset(&changed, SIGURG);
  }
  int error = ORIGINAL(pthread_sigmask)(how, set ? &changed : NULL, before);
  if (error || !set) return error;
  uint64_t bits = bits_of(&changed);
  if (how == SIG_BLOCK) self->blocked |= bits;
  else if (how == SIG_UNBLOCK) self->blocked &= ~bits;
  else self->blocked = bits;
  uint64_t waiting = self->process->signals & ~self->blocked;
  if (waiting) {
    self->process->signals &= ~waiting;
    self->signals |= waiting;
    handle_signals();
  }
  return 0;
}

EXPORT int pthread_sigmask(int how, const sigset_t *set, sigset_t *before) {
  return is_inside ? set_mask(how, set, before) : ORIGINAL(pthread_sigmask)(how, set, before);
}

EXPORT int sigprocmask(int how, const sigset_t *set, sigset_t *before) {
  int error = pthread_sigmask(how, set, before);
  if (error) errno = error;
  return error ? -1 : 0;
}

EXPORT int kill(pid_t id, int signal) {
  if (!is_inside) return (int)kernel(SYS_kill, id, signal);
  for (int i = 0; i < PROCESSES_MAX; i++) {
    struct process *process = &WORLD->processes[i];
    if (!process->is_used || process->is_ended || process->id != id) continue;
    if (signal) send_signal(process, signal);
    if (me()->signals) handle_signals();
    return 0;
  }
  errno = ESRCH;
  return -1;
}

EXPORT int pthread_kill(pthread_t handle, int signal) {
  for (int32_t i = 0; i < WORLD->thread_limit; i++) {
    struct thread *thread = &WORLD->threads[i];
    if (thread->process != this_process || thread->handle != handle || thread->state == UNUSED) continue;
    if (signal && !deliver(thread, signal)) thread->process->signals |= bit(signal);
    if (me()->signals) handle_signals();
    return 0;
  }
  return ESRCH;
}

/// libdispatch parks a program's first thread here.
EXPORT int sigsuspend(const sigset_t *mask) {
  struct thread *self = me();
  uint64_t blocked = self->blocked;
  self->blocked = bits_of(mask);
  self->signals |= self->process->signals & ~self->blocked;
  self->process->signals &= self->blocked;
  if (self->signals) handle_signals();
  else while (wait_for(self->process, &self->signals, 1, NEVER, "sigsuspend") != INTERRUPTED) {}
  self->blocked = blocked;
  errno = EINTR;
  return -1;
}

EXPORT int pause(void) {
  sigset_t mask;
  ORIGINAL(pthread_sigmask)(SIG_BLOCK, NULL, &mask);
  return sigsuspend(&mask);
}
