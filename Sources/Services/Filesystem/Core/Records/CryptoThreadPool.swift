// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
package import NIOPosix

/// Threads for sealing and decrypting large pieces, so that this does not block the event loops of connections. Small
/// pieces are processed by the calling thread, because waking another one would take longer.
package struct CryptoThreadPool: Sendable {
  private let pool: NIOThreadPool
  /// Pieces of at least this size go to another thread.
  private static let offloadByteCountMin = 64 << 10

  /// - Parameter pool: must be running. Its owner must shut it down after the last use.
  package init(pool: NIOThreadPool) { self.pool = pool }

  var threadCount: Int { self.pool.numberOfThreads }

  /// Runs `work`, which processes this many bytes.
  func run<Result: Sendable>(byteCount: Int, _ work: @escaping @Sendable () -> Result) async -> Result {
    byteCount >= Self.offloadByteCountMin ? await self.offload(work) : work()
  }

  /// Runs `work` on one of the threads.
  package func offload<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result {
    do { return try await self.pool.runIfActive { work() } } catch {
      // The pool was shut down. Finish the work here.
      return work()
    }
  }
}
