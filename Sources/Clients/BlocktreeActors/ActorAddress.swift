// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Distributed

/// The address of a distributed actor: the service that hosts it, by directory and name.
public struct ActorAddress: Hashable, Sendable {
  /// The path of the directory at whose processes the service is hosted.
  public var scope: String
  public var service: String
  /// Whether to search the directories above `scope`, too. The nearest one that hosts the service is used.
  public var isNearest: Bool

  /// A service in exactly this directory.
  public static func service(_ service: String, in scope: String) -> ActorAddress {
    ActorAddress(scope: scope, service: service, isNearest: false)
  }

  /// A service in the nearest directory at or above a path.
  public static func nearest(_ service: String, to scope: String) -> ActorAddress {
    ActorAddress(scope: scope, service: service, isNearest: true)
  }

  var kind: FindKind { self.isNearest ? .nearest : .contained }
}

/// The identity of a distributed actor: a number for an actor of this program, an address for a remote one.
///
/// A hosted actor can be an argument of a distributed call, which passes its address. An
/// actor that is not hosted cannot.
public struct BlocktreeActorID: Hashable, Sendable {
  enum Location: Hashable, Sendable {
    case local(UInt64)
    case remote(ActorAddress)
  }

  let location: Location

  init(_ place: Location) { self.location = place }

  /// The identity of a remote actor, for `resolve(id:using:)`.
  public static func service(_ service: String, in scope: String) -> BlocktreeActorID {
    BlocktreeActorID(.remote(.service(service, in: scope)))
  }

  /// The identity of a remote actor in the nearest directory, at or above a path, that hosts the service.
  public static func nearest(_ service: String, to scope: String) -> BlocktreeActorID {
    BlocktreeActorID(.remote(.nearest(service, to: scope)))
  }
}

extension BlocktreeActorID: Codable {
  private enum CodingKeys: String, CodingKey { case scope, service, nearest }

  public init(from decoder: any Decoder) throws {
    let values = try decoder.container(keyedBy: CodingKeys.self)
    self.location = .remote(
      ActorAddress(
        scope: try values.decode(String.self, forKey: .scope),
        service: try values.decode(String.self, forKey: .service),
        isNearest: try values.decodeIfPresent(Bool.self, forKey: .nearest) ?? false))
  }

  public func encode(to encoder: any Encoder) throws {
    let address: ActorAddress
    switch self.location {
    case .remote(let remote): address = remote
    case .local(let number):
      let system = encoder.userInfo[.actorSystemKey] as? BlocktreeActorSystem
      guard let hosted = system?.address(of: number) else {
        throw EncodingError.invalidValue(
          self, .init(codingPath: encoder.codingPath, debugDescription: "the actor is not hosted"))
      }
      address = hosted
    }
    var values = encoder.container(keyedBy: CodingKeys.self)
    try values.encode(address.scope, forKey: .scope)
    try values.encode(address.service, forKey: .service)
    if address.isNearest { try values.encode(true, forKey: .nearest) }
  }
}
