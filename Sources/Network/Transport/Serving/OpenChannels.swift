// SPDX-License-Identifier: Apache-2.0

package import NIOCore
private import Support

/// The open accepted connections, which are limited in number and closed together.
package final class OpenChannels: Sendable {
  private struct State {
    var channels: [ObjectIdentifier: any Channel] = [:]
    var isClosed = false
  }

  private let countMax: Int
  private let state = Mutex(State())

  package init(countMax: Int) { self.countMax = countMax }

  /// - Returns: false if the limit is reached, or if the port is closing.
  package func add(_ channel: any Channel) -> Bool {
    let isAdded = self.state.withLock { state in
      guard !state.isClosed, state.channels.count < self.countMax else { return false }
      state.channels[ObjectIdentifier(channel)] = channel
      return true
    }
    if isAdded {
      channel.closeFuture.whenComplete { _ in
        self.state.withLock { _ = $0.channels.removeValue(forKey: ObjectIdentifier(channel)) }
      }
    }
    return isAdded
  }

  /// Refuses further connections, and returns the open ones, which the caller must close.
  package func stopAdding() -> [any Channel] {
    self.state.withLock { state in
      state.isClosed = true
      return Array(state.channels.values)
    }
  }
}
