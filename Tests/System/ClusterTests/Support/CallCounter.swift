// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport

/// How often a process has called some functions of the C library.
struct CallCounts {
  /// Calls that allocate memory.
  var allocations = 0.0
  /// Writes to connections and files, and those that wake an event loop.
  var writes = 0.0
  /// Calls of `fsync` and `fdatasync`.
  var syncs = 0.0

  static func - (left: Self, right: Self) -> Self {
    Self(
      allocations: left.allocations - right.allocations, writes: left.writes - right.writes,
      syncs: left.syncs - right.syncs)
  }

  static func / (left: Self, right: Double) -> Self {
    Self(allocations: left.allocations / right, writes: left.writes / right, syncs: left.syncs / right)
  }
}

/// Counts C library calls of a process that is started with ``environment``. A preloaded library counts them, and
/// shares the counts through a file.
struct CallCounter {
  private let file: String
  private let library: String

  private static let source = """
    #define _GNU_SOURCE
    #include <fcntl.h>
    #include <stdint.h>
    #include <stdlib.h>
    #include <sys/mman.h>
    #include <sys/syscall.h>
    #include <sys/uio.h>
    #include <unistd.h>

    extern void *__libc_malloc(size_t);
    extern void *__libc_calloc(size_t, size_t);
    extern void *__libc_realloc(void *, size_t);
    extern void *__libc_memalign(size_t, size_t);

    static uint64_t unshared[3], *counts = unshared;

    __attribute__((constructor)) static void begin(void) {
      int file = open(getenv("CALL_COUNTS"), O_RDWR);
      void *shared = mmap(NULL, sizeof unshared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
      if (shared != MAP_FAILED) counts = shared;
      close(file);
    }

    static void count(int what) { __atomic_add_fetch(&counts[what], 1, __ATOMIC_RELAXED); }

    void *malloc(size_t size) { count(0); return __libc_malloc(size); }
    void *calloc(size_t number, size_t size) { count(0); return __libc_calloc(number, size); }
    void *realloc(void *old, size_t size) { count(0); return __libc_realloc(old, size); }
    void *aligned_alloc(size_t alignment, size_t size) { count(0); return __libc_memalign(alignment, size); }
    int posix_memalign(void **result, size_t alignment, size_t size) {
      count(0);
      return (*result = __libc_memalign(alignment, size)) ? 0 : 12;
    }

    ssize_t write(int file, const void *bytes, size_t size) { count(1); return syscall(SYS_write, file, bytes, size); }
    ssize_t writev(int file, const struct iovec *parts, int number) {
      count(1);
      return syscall(SYS_writev, file, parts, number);
    }
    ssize_t pwrite64(int file, const void *bytes, size_t size, off64_t offset) {
      count(1);
      return syscall(SYS_pwrite64, file, bytes, size, offset);
    }
    ssize_t pwrite(int file, const void *bytes, size_t size, off_t offset) {
      return pwrite64(file, bytes, size, offset);
    }

    int fsync(int file) { count(2); return syscall(SYS_fsync, file); }
    int fdatasync(int file) { count(2); return syscall(SYS_fdatasync, file); }
    """

  init(in scratch: Scratch) async throws {
    self.file = "\(scratch.path)/counts"
    self.library = "\(scratch.path)/counter.so"
    try Data(count: 24).write(to: URL(filePath: self.file))
    try Self.source.write(toFile: "\(scratch.path)/counter.c", atomically: true, encoding: .utf8)
    try await Program.succeed(
      "gcc", ["-O2", "-shared", "-fPIC", "-o", self.library, "\(scratch.path)/counter.c"])
  }

  var environment: [String: String] { ["LD_PRELOAD": self.library, "CALL_COUNTS": self.file] }

  /// The calls since the process started.
  var counts: CallCounts {
    get throws {
      let bytes = try Data(contentsOf: URL(filePath: self.file))
      let numbers = bytes.withUnsafeBytes { $0.bindMemory(to: UInt64.self).map { Double($0) } }
      guard numbers.count == 3, numbers[0] > 0 else { throw TestError("nothing was counted") }
      return CallCounts(allocations: numbers[0], writes: numbers[1], syncs: numbers[2])
    }
  }
}
