// SPDX-License-Identifier: Apache-2.0

public import Distributed
internal import FoundationEssentials
private import Synchronization

/// The JSON format of calls and answers.
enum CallFormat {
  /// The type name of a call's payload.
  static let callType = "blocktree.swift-call.v1+json"
  static let answerType = "blocktree.swift-answer.v1+json"
  /// The maximum number of arguments of a call.
  static let argumentCountMax = 64

  struct Call: Codable {
    /// The method's mangled name.
    var target: String
    /// Each argument is a JSON text of its own: an array with one element.
    var arguments: [Data]
  }

  struct Answer: Codable {
    /// An array with one element; nil for methods that return nothing.
    var result: Data?
    /// An array with the error as its only element. Empty if the error's type is not sent to callers.
    var error: Data?
    /// The error's type name, with its module.
    var errorType: String?
  }

  static func encoder(_ system: BlocktreeActorSystem) -> JSONEncoder {
    let encoder = JSONEncoder()
    encoder.userInfo[.actorSystemKey] = system
    return encoder
  }

  static func decoder(_ system: BlocktreeActorSystem) -> JSONDecoder {
    let decoder = JSONDecoder()
    decoder.userInfo[.actorSystemKey] = system
    return decoder
  }
}

/// Wraps a value into an array, because some encoders reject other values at the top level.
struct ArrayOfOne<Value: Codable>: Codable {
  let value: Value

  init(_ value: Value) { self.value = value }

  init(from decoder: any Decoder) throws {
    var values = try decoder.unkeyedContainer()
    self.value = try values.decode(Value.self)
  }

  func encode(to encoder: any Encoder) throws {
    var values = encoder.unkeyedContainer()
    try values.encode(self.value)
  }
}

/// Encodes the arguments of a call.
public struct CallEncoder: DistributedTargetInvocationEncoder {
  public typealias SerializationRequirement = any Codable

  private let system: BlocktreeActorSystem
  var arguments: [Data] = []

  init(_ system: BlocktreeActorSystem) { self.system = system }

  public mutating func recordGenericSubstitution<Value>(_ type: Value.Type) throws {
    throw DistributedCallError.isGeneric
  }

  public mutating func recordArgument<Value: Codable>(_ argument: RemoteCallArgument<Value>) throws {
    self.arguments.append(try CallFormat.encoder(self.system).encode(ArrayOfOne(argument.value)))
  }

  public mutating func recordReturnType<Value: Codable>(_ type: Value.Type) throws {}
  public mutating func recordErrorType<Failure: Error>(_ type: Failure.Type) throws {}
  public mutating func doneRecording() throws {}
}

/// Decodes the arguments of a call.
public struct CallDecoder: DistributedTargetInvocationDecoder {
  public typealias SerializationRequirement = any Codable

  private let system: BlocktreeActorSystem
  let target: String
  private var arguments: ArraySlice<Data>

  init(_ bytes: [UInt8], _ system: BlocktreeActorSystem) throws {
    let call = try CallFormat.decoder(system).decode(CallFormat.Call.self, from: Data(bytes))
    guard call.arguments.count <= CallFormat.argumentCountMax else { throw DistributedCallError.malformedAnswer }
    self.system = system
    self.target = call.target
    self.arguments = call.arguments[...]
  }

  /// Always empty: a type name from a message is never looked up.
  public mutating func decodeGenericSubstitutions() throws -> [any Any.Type] { [] }

  public mutating func decodeNextArgument<Argument: Codable>() throws -> Argument {
    guard let bytes = self.arguments.popFirst() else {
      throw DecodingError.valueNotFound(
        Argument.self, .init(codingPath: [], debugDescription: "there are fewer arguments"))
    }
    return try CallFormat.decoder(self.system).decode(ArrayOfOne<Argument>.self, from: bytes).value
  }

  public mutating func decodeErrorType() throws -> (any Any.Type)? { nil }
  public mutating func decodeReturnType() throws -> (any Any.Type)? { nil }
}

/// Encodes the value that a method returned, or the error that it threw.
public final class CallResult: DistributedTargetInvocationResultHandler {
  public typealias SerializationRequirement = any Codable

  private let system: BlocktreeActorSystem
  private let answer = Mutex<Data?>(nil)

  init(_ system: BlocktreeActorSystem) { self.system = system }

  /// The encoded answer.
  var bytes: [UInt8] { self.answer.withLock { Array($0 ?? Data()) } }

  public func onReturn<Success: Codable>(value: Success) async throws {
    try self.set(CallFormat.Answer(result: try CallFormat.encoder(self.system).encode(ArrayOfOne(value)), error: nil))
  }

  public func onReturnVoid() async throws { try self.set(CallFormat.Answer(result: nil, error: nil)) }

  public func onThrow<Failure: Error>(error: Failure) async throws {
    var answer = CallFormat.Answer(result: nil, error: Data())
    if self.system.sendsToCallers(error), let error = error as? any Error & Codable {
      answer.error = try Self.encode(error, self.system)
      answer.errorType = String(reflecting: type(of: error))
    }
    try self.set(answer)
  }

  private static func encode<Failure: Error & Codable>(
    _ error: Failure, _ system: BlocktreeActorSystem
  ) throws -> Data {
    try CallFormat.encoder(system).encode(ArrayOfOne(error))
  }

  private func set(_ answer: CallFormat.Answer) throws {
    let bytes = try CallFormat.encoder(self.system).encode(answer)
    self.answer.withLock { $0 = bytes }
  }
}
