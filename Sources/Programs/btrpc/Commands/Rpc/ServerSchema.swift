// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import ProtobufJSON
internal import SwiftProtobuf
internal import Trees

/// The descriptors of a server: Blocktree's own, read from a file, or fetched by reflection when they are needed.
actor ServerSchema {
  private static let queryCountMax: Int = 1_024

  private(set) var pool: DescriptorPool
  private let reflection: ReflectionClient?
  private var files: [String: Google_Protobuf_FileDescriptorProto] = [:]
  private var byteCount: Int = 0
  private var finishedQueries: Set<Grpc_Reflection_V1_ServerReflectionRequest> = []

  init(_ reflection: ReflectionClient) throws {
    self.reflection = reflection
    self.pool = try Self.link([])
  }

  init(_ files: [Google_Protobuf_FileDescriptorProto]) throws {
    self.reflection = nil
    self.pool = try Self.link(files)
    self.files = Dictionary(files.map { ($0.name, $0) }) { first, _ in first }
  }

  var comments: SourceComments { SourceComments(self.files.values) }

  /// Reads a `FileDescriptorSet`. Blocks.
  init(contentsOf path: String) throws {
    let descriptor = try LocalFile.open(path, 0)
    defer { LocalFile.close(descriptor) }
    guard let bytes = try BoundedInput.readAll(descriptor, limit: MappingLimits.inputByteCountMax) else {
      throw Self.tooLarge
    }
    guard let files = try? Google_Protobuf_FileDescriptorSet(serializedBytes: bytes).file, !files.isEmpty else {
      throw CommandFailure("\(path) is not a descriptor set; make one with 'protoc --include_imports -o FILE'")
    }
    try self.init(files)
  }

  /// The methods of all services that the server lists, or that the file has.
  func allMethods() async throws -> [DescriptorPool.Method] {
    guard let reflection else { return self.pool.methods }
    let services = try await reflection.ask(.with { $0.listServices = "*" }).listServicesResponse.service
    var methods: [DescriptorPool.Method] = []
    for service in Set(services.map(\.name)).sorted() {
      let found = try await self.methods(named: service)
      if found.isEmpty {
        CommandOutput.printError(Terminal.escaped("btrpc: the server describes no call of \(service)"))
      }
      methods += found
    }
    return methods
  }

  /// The full name of a method, or else of a service or type. Only a short name needs the server's list of services.
  func fullName(of name: SchemaName, onlyMethods: Bool) async throws -> String {
    func groups(_ methods: [DescriptorPool.Method]) -> [[String]] {
      [methods.map(\.fullName), onlyMethods ? [] : methods.map(\.service) + self.pool.typeNames]
    }
    try await self.load(name.symbol)
    if let full = groups(self.pool.methods).joined().first(where: name.isFullName) { return full }
    return try name.resolve(among: groups(await self.allMethods()))
  }

  func method(_ name: SchemaName) async throws -> DescriptorPool.Method {
    let full: String = try await self.fullName(of: name, onlyMethods: true)
    guard let method = try await self.methods(named: full).first else { throw CommandFailure("\(full) does not exist") }
    return method
  }

  /// The method `SERVICE/METHOD`, or all methods of `SERVICE`. Also loads a type of that name.
  func methods(named name: String) async throws -> [DescriptorPool.Method] {
    try await self.load(String(name.prefix { $0 != "/" }))
    return self.pool.methods.filter { $0.fullName == name || $0.service == name }
  }

  /// Converts a request, and loads the extensions and the types in an `Any` that it names.
  func binary(_ json: [UInt8], as type: String) async throws -> [UInt8] {
    while true {
      let fileCount = self.files.count
      do { return try JSONToBinary.convert(json, as: type, in: self.pool) } catch let error as MappingError {
        if let symbol = error.missingSymbol { try await self.load(symbol) }
        guard self.files.count > fileCount else { throw error }
      }
    }
  }

  /// Converts an answer, and loads the types in an `Any`.
  func json(_ bytes: [UInt8], as type: String) async throws -> BinaryToJSON {
    while true {
      let fileCount = self.files.count
      let result = try BinaryToJSON(bytes, as: type, in: self.pool)
      // The call has been made, so a failure of reflection must not lose its answer.
      do { for symbol in result.missingTypes { try await self.load(symbol) } } catch { return result }
      guard self.files.count > fileCount else { return result }
    }
  }

  /// Fetches the file that declares `symbol`, and its imports, as far as the server has them.
  private func load(_ symbol: String) async throws {
    guard let reflection else { return }
    var queries: [Grpc_Reflection_V1_ServerReflectionRequest] = [.with { $0.fileContainingSymbol = symbol }]
    // Requests and answers are converted concurrently, so a file is published only together with its imports.
    var (files, finished, byteCount) = (self.files, self.finishedQueries, 0)
    while let query = queries.popLast() {
      guard files[query.fileByFilename] == nil, finished.insert(query).inserted else { continue }
      guard finished.count <= Self.queryCountMax else {
        throw CommandFailure("the server's types need more than \(Self.queryCountMax) queries; use --descriptors")
      }
      for bytes in try await reflection.ask(query).fileDescriptorResponse.fileDescriptorProto {
        guard let file = try? Google_Protobuf_FileDescriptorProto(serializedBytes: bytes), !file.name.isEmpty else {
          throw CommandFailure("the server has sent an invalid descriptor; use --descriptors")
        }
        guard files[file.name] == nil else { continue }
        files[file.name] = file
        byteCount += bytes.count
        guard self.byteCount + byteCount <= MappingLimits.inputByteCountMax else { throw Self.tooLarge }
        queries += file.dependency.map { name in .with { $0.fileByFilename = name } }
      }
    }
    self.finishedQueries.formUnion(finished)
    guard byteCount > 0 else { return }
    files.merge(self.files) { _, known in known }
    self.pool = try Self.link(files.values.sorted { $0.name < $1.name })
    self.files = files
    self.byteCount += byteCount
  }

  private static let tooLarge: CommandFailure = CommandFailure(
    "the descriptors are larger than \(MappingLimits.inputByteCountMax >> 20) MiB")

  private static func link(_ files: [Google_Protobuf_FileDescriptorProto]) throws -> DescriptorPool {
    do { return try DescriptorPool(files) } catch { throw CommandFailure("a descriptor is not valid: \(error)") }
  }
}
