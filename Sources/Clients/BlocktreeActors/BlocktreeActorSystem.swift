// SPDX-License-Identifier: Apache-2.0

public import BlocktreeClient
public import Distributed
internal import FoundationEssentials
private import Synchronization

/// Swift's distributed actors over Blocktree: hosts a `distributed actor` as a service in a directory, and calls it by
/// path with Swift's own syntax.
///
/// ```swift
/// distributed actor Greeter {
///   typealias ActorSystem = BlocktreeActorSystem
///   distributed func greet(_ name: String) -> String { "Hello, \(name)!" }
/// }
///
/// try await withClient(profile) { client in
///   let system = BlocktreeActorSystem(client)
///   try await system.host(Greeter(actorSystem: system), as: "greeter", in: "/site-b")
/// }
///
/// // In another program:
/// let greeter = try Greeter.resolve(id: .service("greeter", in: "/site-b"), using: system)
/// print(try await greeter.greet("world"))
/// ```
///
/// Arguments and results are `Codable` and are sent as JSON. A call and its answer may have up to 1 MiB each. A call is
/// delivered at most once. If it fails on the way, it throws a `BlocktreeError`, which says whether the method may have
/// run. An error that the method throws arrives unchanged if both systems know its type, otherwise as
/// ``DistributedCallError/failed``. Generic methods and methods of protocol extensions cannot be called.
public final class BlocktreeActorSystem: DistributedActorSystem {
  public typealias ActorID = BlocktreeActorID
  public typealias SerializationRequirement = any Codable
  public typealias InvocationEncoder = CallEncoder
  public typealias InvocationDecoder = CallDecoder
  public typealias ResultHandler = CallResult

  private struct Weak: Sendable { weak let actor: (any DistributedActor)? }

  private struct State {
    var lastNumber: UInt64 = 0
    /// The actors of this program.
    var actors: [UInt64: Weak] = [:]
    var addresses: [UInt64: ActorAddress] = [:]
    var numbersByHostedAddress: [ActorAddress: UInt64] = [:]
  }

  /// In a distributed method, the path of the user or program that has called it, as verified by the node.
  ///
  /// Every principal of the domain can call a hosted actor, so check this where that matters. Local calls and child
  /// tasks inherit the value. It is nil outside of a remote call.
  @TaskLocal public static var caller: String?

  /// Sends the calls and hosts the actors. Calls have this client's identity.
  public let client: Client
  /// The timeout of a call.
  public let patience: Duration
  /// By type name.
  private let errorTypes: [String: any (Error & Codable).Type]
  private let state = Mutex(State())

  /// - Parameters:
  ///   - patience: the timeout of a call, up to ten minutes.
  ///   - errors: the error types that are sent to callers, and that are thrown when a remote method threw them.
  public init(
    _ client: Client, patience: Duration = .seconds(10), errors: [any (Error & Codable).Type] = []
  ) {
    self.client = client
    self.patience = patience
    self.errorTypes = Dictionary(errors.map { (String(reflecting: $0), $0) }) { first, _ in first }
  }

  func sendsToCallers(_ error: any Error) -> Bool { self.errorTypes[String(reflecting: type(of: error))] != nil }

  // MARK: Hosting

  /// Hosts an actor until the task is cancelled. If a process cannot be reached or ends, this method retries with the
  /// other processes of the directory.
  ///
  /// - Parameters:
  ///   - service: the service's name. The caller's credential must allow it in this directory, see `Client.host`.
  ///   - directory: the directory at whose processes the actor is hosted.
  ///   - concurrency: calls that are handled at a time, 1 to 256.
  ///   - attached: called each time the actor becomes reachable, with its location.
  /// - Throws: `BlocktreeError` when the caller may not host the service, or the directory does not exist;
  ///   ``DistributedCallError/isHosted`` when the system already hosts this actor; `CancellationError`.
  public func host<Act: DistributedActor>(
    _ actor: Act, as service: String, in directory: String, concurrency: Int = 16,
    attached: @escaping @Sendable (HostedService) -> Void = { _ in }
  ) async throws where Act.ActorSystem == BlocktreeActorSystem {
    guard case .local(let number) = actor.id.location else { throw DistributedCallError.isElsewhere }
    let address = ActorAddress.service(service, in: directory)
    try self.state.withLock { state in
      guard state.addresses[number] == nil, state.numbersByHostedAddress[address] == nil else {
        throw DistributedCallError.isHosted
      }
      state.addresses[number] = address
      state.numbersByHostedAddress[address] = number
    }
    defer {
      self.state.withLock { state in
        state.addresses[number] = nil
        state.numbersByHostedAddress[address] = nil
      }
    }
    try await self.client.host([service], in: directory, concurrency: concurrency, attached: attached) { message in
      guard message.payload.typeName == CallFormat.callType else {
        throw MessageRefusal("this service only accepts \(CallFormat.callType)")
      }
      var decoder: CallDecoder
      let target: RemoteCallTarget
      do {
        decoder = try CallDecoder(message.payload.bytes, self)
        target = RemoteCallTarget(decoder.target)
      } catch {
        throw MessageRefusal("the call is malformed")
      }
      guard Self.isMethod(target, of: Act.self) else { throw MessageRefusal("there is no such method here") }
      let result = CallResult(self)
      do {
        try await Self.$caller.withValue(message.sender) {
          try await self.executeDistributedTarget(
            on: actor, target: target, invocationDecoder: &decoder, handler: result)
        }
      } catch is ExecuteDistributedTargetError {
        throw MessageRefusal("there is no such method here")
      } catch is DecodingError {
        throw MessageRefusal("the arguments do not fit the method")
      }
      return MessagePayload(typeName: CallFormat.answerType, bytes: result.bytes)
    }
  }

  /// Whether a target is a method of this type. Swift's runtime does not check this: it would call another type's
  /// method with this actor as `self`.
  static func isMethod(_ target: RemoteCallTarget, of type: any Any.Type) -> Bool {
    // The form is `Module.Type.method(_:label:)`. A name that the runtime cannot demangle stays mangled, and is
    // refused.
    let begin = "\(String(reflecting: type))."
    let text = target.description
    guard text.hasPrefix(begin), text.contains("(") else { return false }
    let method = text.dropFirst(begin.count).prefix { $0 != "(" }
    return !method.isEmpty && !method.contains(".")
  }

  func address(of number: UInt64) -> ActorAddress? { self.state.withLock { $0.addresses[number] } }

  // MARK: DistributedActorSystem

  /// Returns an actor of this program; nil for a remote one.
  public func resolve<Act: DistributedActor>(id: ActorID, as type: Act.Type) throws -> Act? where Act.ID == ActorID {
    let known = self.state.withLock { state in
      switch id.location {
      case .local(let number): state.actors[number]
      case .remote(let address): state.numbersByHostedAddress[address].flatMap { state.actors[$0] }
      }
    }
    if case .remote = id.location, known == nil { return nil }
    guard let actor = known?.actor as? Act else { throw DistributedCallError.noSuchActor }
    return actor
  }

  public func assignID<Act: DistributedActor>(_ type: Act.Type) -> ActorID where Act.ID == ActorID {
    self.state.withLock { state in
      state.lastNumber += 1
      return ActorID(.local(state.lastNumber))
    }
  }

  public func actorReady<Act: DistributedActor>(_ actor: Act) where Act.ID == ActorID {
    guard case .local(let number) = actor.id.location else { return }
    self.state.withLock { $0.actors[number] = Weak(actor: actor) }
  }

  public func resignID(_ id: ActorID) {
    guard case .local(let number) = id.location else { return }
    self.state.withLock { $0.actors[number] = nil }
  }

  public func makeInvocationEncoder() -> CallEncoder { CallEncoder(self) }

  public func remoteCall<Act: DistributedActor, Err: Error, Res: Codable>(
    on actor: Act, target: RemoteCallTarget, invocation: inout CallEncoder, throwing: Err.Type, returning: Res.Type
  ) async throws -> Res where Act.ID == ActorID {
    let answer = try await self.call(actor.id, target, invocation)
    guard let result = answer.result else { throw DistributedCallError.malformedAnswer }
    return try CallFormat.decoder(self).decode(ArrayOfOne<Res>.self, from: result).value
  }

  public func remoteCallVoid<Act: DistributedActor, Err: Error>(
    on actor: Act, target: RemoteCallTarget, invocation: inout CallEncoder, throwing: Err.Type
  ) async throws where Act.ID == ActorID {
    _ = try await self.call(actor.id, target, invocation)
  }

  private func call(
    _ id: ActorID, _ target: RemoteCallTarget, _ invocation: CallEncoder
  ) async throws -> CallFormat.Answer {
    guard case .remote(let address) = id.location else { throw DistributedCallError.noSuchActor }
    let call = CallFormat.Call(target: target.identifier, arguments: invocation.arguments)
    let bytes = Array(try CallFormat.encoder(self).encode(call))
    let payload = try await self.client.call(
      address.service, address.kind, scope: address.scope,
      MessagePayload(typeName: CallFormat.callType, bytes: bytes), patience: self.patience)
    guard payload.typeName == CallFormat.answerType,
      let answer = try? CallFormat.decoder(self).decode(CallFormat.Answer.self, from: Data(payload.bytes))
    else { throw DistributedCallError.malformedAnswer }
    if let error = answer.error {
      guard let type = self.errorTypes[answer.errorType ?? ""] else { throw DistributedCallError.failed }
      throw Self.decode(type, error, self) ?? DistributedCallError.failed
    }
    return answer
  }

  private static func decode<Thrown: Error & Codable>(
    _ type: Thrown.Type, _ bytes: Data, _ system: BlocktreeActorSystem
  ) -> (any Error)? {
    try? CallFormat.decoder(system).decode(ArrayOfOne<Thrown>.self, from: bytes).value
  }
}

/// Why a distributed call failed, in addition to the causes in `BlocktreeError`.
public enum DistributedCallError: Error, Hashable, Sendable {
  /// The method threw an error whose type is not registered with both systems.
  case failed
  /// The system does not have this actor, or the actor has another type.
  case noSuchActor
  /// The actor belongs to another program.
  case isElsewhere
  /// The actor is hosted already, or the address is in use.
  case isHosted
  /// The answer cannot be read.
  case malformedAnswer
  /// The method is generic.
  case isGeneric
}
