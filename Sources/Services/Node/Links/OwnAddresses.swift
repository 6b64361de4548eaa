// SPDX-License-Identifier: Apache-2.0

internal import Links
internal import Logging
private import Support
internal import Transport
internal import Trust

/// Knows the addresses at which other processes should dial this one. Passes a change on to the link broker and to
/// `node.json`.
final class OwnAddresses: Sendable {
  private let configuration: NodeConfiguration
  private let storedState: StoredNodeState
  private let transport: NodeServerTransport
  private let broker: LinkBroker
  private let cache: ProcessCache
  private let detected: Mutex<DetectedAddress>

  init(
    _ configuration: NodeConfiguration, _ storedState: StoredNodeState, transport: NodeServerTransport,
    broker: LinkBroker, cache: ProcessCache
  ) {
    self.configuration = configuration
    self.storedState = storedState
    self.transport = transport
    self.broker = broker
    self.cache = cache
    self.detected = Mutex(storedState.detectedAddress ?? DetectedAddress())
  }

  /// Waits until the process listens; nil if it never will.
  func current() async -> [NetworkAddress]? {
    guard let listening = try? await self.transport.listeningAddresses, !listening.isEmpty else { return nil }
    do {
      let addresses: [NetworkAddress] = try AddressPublisher.addressesToPublish(
        self.configuration, self.storedState, listening: listening, detectedHost: await self.detectHost())
      self.broker.setOwnAddresses(addresses)
      return addresses
    } catch {
      self.cache.logger.error("the address to publish is unknown", metadata: ["error": "\(error)"])
      return nil
    }
  }

  private func detectHost() async -> String? {
    guard self.configuration.detectsAddress else { return nil }
    let (former, present): (DetectedAddress, DetectedAddress) = self.detected.withLock { detected in
      let former: DetectedAddress = detected
      detected = former.following(.current(), allowsIPv6: self.configuration.listen.isIPv6)
      return (former, detected)
    }
    if present != former { await self.cache.updateStoredState { $0.follow(present) } }
    return present.host
  }
}
