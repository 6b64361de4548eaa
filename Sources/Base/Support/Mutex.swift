// SPDX-License-Identifier: Apache-2.0

public import Glibc
public import Synchronization

/// A lock that owns the value which it protects. It replaces Swift's `Mutex`, and is used in the same way.
///
/// In Swift 6.3, a contended `Mutex` spins 1,000 times, and then hands itself to a thread that is still asleep. All
/// other threads queue behind that one, so eight event loops can cost five times as much as one. The C library's lock
/// spins briefly, and goes to any running thread.
///
/// The lock is not recursive. To use `Atomic` in the same file, import only that type from `Synchronization`.
@usableFromInline package struct Mutex<Value: ~Copyable>: ~Copyable, @unchecked Sendable {
  // A cell has a fixed address inside its owner, so a lock needs no allocation.
  @usableFromInline let handle: _Cell<pthread_mutex_t>
  @usableFromInline let value: _Cell<Value>

  @inlinable @inline(__always) package init(_ value: consuming sending Value) {
    var handle: pthread_mutex_t = pthread_mutex_t()
    // This is `PTHREAD_ADAPTIVE_MUTEX_INITIALIZER_NP`, a macro that Swift does not import.
    handle.__data.__kind = Int32(PTHREAD_MUTEX_ADAPTIVE_NP)
    self.handle = _Cell(handle)
    self.value = _Cell(value)
  }

  @inlinable @inline(__always) package borrowing func withLock<Result: ~Copyable, Failure: Error>(
    _ body: (inout sending Value) throws(Failure) -> sending Result
  ) throws(Failure) -> sending Result {
    pthread_mutex_lock(self.handle._address)
    defer { pthread_mutex_unlock(self.handle._address) }
    return try body(&self.value._address.pointee)
  }

  /// Returns nil without calling `body` if the lock is held.
  @inlinable @inline(__always) package borrowing func withLockIfAvailable<Result: ~Copyable, Failure: Error>(
    _ body: (inout sending Value) throws(Failure) -> sending Result
  ) throws(Failure) -> sending Result? {
    guard pthread_mutex_trylock(self.handle._address) == 0 else { return nil }
    defer { pthread_mutex_unlock(self.handle._address) }
    return try body(&self.value._address.pointee)
  }
}
