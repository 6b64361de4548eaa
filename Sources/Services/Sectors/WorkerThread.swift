// SPDX-License-Identifier: Apache-2.0

internal import Support

enum WorkerThread {
  static func start(_ body: @escaping @Sendable () -> Void) -> Bool { Support.WorkerThread.start(body) }
}
