// SPDX-License-Identifier: Apache-2.0

package import NIOCore
package import Transport

/// Passes connections that begin with a preamble to the component that handles their kind.
package struct IncomingLinkRouter: PreambleConnectionHandler {
  private let awaitedConnections: AwaitedConnections
  private let reverseConnections: ReverseConnections
  private let tunnelBroker: TunnelBroker

  package init(awaited: AwaitedConnections, kept: ReverseConnections, tunnelBroker: TunnelBroker) {
    self.awaitedConnections = awaited
    self.reverseConnections = kept
    self.tunnelBroker = tunnelBroker
  }

  package func takeOver(_ channel: any Channel, _ preamble: Preamble) -> Bool {
    switch preamble {
    case .keptForCalls: self.reverseConnections.acceptUnlessStopped(channel)
    case .reversed(let token): self.awaitedConnections.deliver(channel, token)
    case .tunnel(let token): self.tunnelBroker.acceptEnd(channel, token)
    }
  }
}
