// SPDX-License-Identifier: Apache-2.0

internal import SwiftProtobuf

/// Builds a ``DescriptorPool``: resolves type names, and applies the features that each declaration inherits.
struct DescriptorLinker {
  private typealias FieldProto = Google_Protobuf_FieldDescriptorProto

  /// The full name of a declaration, and the features in effect within it.
  private struct Scope {
    var name: String = ""
    var presence: Google_Protobuf_FeatureSet.FieldPresence
    var isPacked: Bool
    var hasClosedEnums: Bool
    var usesGroups: Bool = false

    init(syntax: String) {
      self.presence = syntax == "proto3" ? .implicit : .explicit
      self.isPacked = syntax == "proto3" || syntax == "editions"
      self.hasClosedEnums = !self.isPacked
    }

    func entering(_ name: String, _ features: Google_Protobuf_FeatureSet) throws -> Scope {
      var inner = self
      inner.name = try DescriptorLinker.limited(self.name.isEmpty ? name : "\(self.name).\(name)")
      if features.hasFieldPresence { inner.presence = features.fieldPresence }
      if features.hasRepeatedFieldEncoding { inner.isPacked = features.repeatedFieldEncoding == .packed }
      if features.hasEnumType { inner.hasClosedEnums = features.enumType == .closed }
      if features.hasMessageEncoding { inner.usesGroups = features.messageEncoding == .delimited }
      return inner
    }
  }

  private var pool: DescriptorPool = DescriptorPool()
  /// Fields are linked after all types are declared.
  private var fields: [(proto: FieldProto, parent: Scope, oneof: String?)] = []

  static func link(_ files: [Google_Protobuf_FileDescriptorProto]) throws -> DescriptorPool {
    var linker = DescriptorLinker()
    let scopes = try files.map { try Scope(syntax: $0.syntax).entering($0.package, $0.options.features) }
    for (file, scope) in zip(files, scopes) {
      try linker.declare(file.messageType, file.enumType, extensions: file.extension, in: scope)
    }
    for (proto, parent, oneof) in linker.fields { try linker.add(proto, in: parent, oneof: oneof) }
    for (file, scope) in zip(files, scopes) {
      for service in file.service { try linker.add(service, in: scope) }
    }
    return linker.pool
  }

  private static func limited(_ name: String) throws -> String {
    guard name.utf8.count <= MappingLimits.nameByteCountMax else {
      throw MappingError("has a name of more than \(MappingLimits.nameByteCountMax) bytes")
    }
    return name
  }

  // SwiftProtobuf has limited the nesting when it parsed the descriptors.
  private mutating func declare(
    _ messages: [Google_Protobuf_DescriptorProto], _ enums: [Google_Protobuf_EnumDescriptorProto],
    extensions: [FieldProto], in parent: Scope
  ) throws {
    for proto in enums {
      let scope = try parent.entering(proto.name, proto.options.features)
      self.pool.enums[scope.name] = DescriptorPool.EnumType(
        numbers: Dictionary(proto.value.map { ($0.name, $0.number) }) { first, _ in first },
        names: Dictionary(proto.value.map { ($0.number, $0.name) }) { first, _ in first },
        declared: proto.value.map { (name: $0.name, number: $0.number) }, isClosed: scope.hasClosedEnums)
    }
    for proto in messages {
      let scope = try parent.entering(proto.name, proto.options.features)
      self.pool.messages[scope.name] = DescriptorPool.MessageType(isMapEntry: proto.options.mapEntry)
      for field in proto.field {
        let index = Int(field.oneofIndex)
        let isInOneof = field.hasOneofIndex && !field.proto3Optional && proto.oneofDecl.indices.contains(index)
        self.fields.append((field, scope, isInOneof ? try Self.limited(proto.oneofDecl[index].name) : nil))
      }
      try self.declare(proto.nestedType, proto.enumType, extensions: proto.extension, in: scope)
    }
    self.fields += extensions.map { ($0, parent, nil) }
  }

  private mutating func add(_ proto: FieldProto, in parent: Scope, oneof: String?) throws {
    let scope = try parent.entering(proto.name, proto.options.features)
    guard (1..<1 << 29).contains(proto.number) else { throw MappingError("has an invalid number for \(scope.name)") }
    let extensionName = proto.extendee.isEmpty ? nil : "[\(scope.name)]"
    let owner = extensionName == nil ? parent.name : try self.resolve(proto.extendee, in: parent)
    let typeName = try self.resolve(proto.typeName, in: parent)
    var type = proto.hasType ? proto.type : self.pool.enums[typeName] == nil ? .message : .enum
    let belongsToMap = [owner, typeName].contains { self.pool.messages[$0]?.isMapEntry == true }
    if type == .message, scope.usesGroups, !belongsToMap { type = .group }
    let isMessage = type == .message || type == .group
    let jsonName = proto.jsonName.isEmpty ? Self.camelCase(proto.name) : try Self.limited(proto.jsonName)
    let field = Field(
      name: extensionName ?? proto.name, jsonName: extensionName ?? jsonName, number: proto.number, type: type,
      typeName: typeName, oneof: oneof, isRepeated: proto.label == .repeated,
      isRequired: proto.label == .required || scope.presence == .legacyRequired,
      hasPresence: scope.presence != .implicit || isMessage || proto.proto3Optional || (oneof ?? extensionName) != nil,
      prefersPacked: proto.options.hasPacked ? proto.options.packed : scope.isPacked)
    self.pool.messages[owner]?.add(field)
  }

  private mutating func add(_ service: Google_Protobuf_ServiceDescriptorProto, in parent: Scope) throws {
    let scope = try parent.entering(service.name, service.options.features)
    for proto in service.method {
      let method = try DescriptorPool.Method(
        service: scope.name, name: Self.limited(proto.name), requestType: self.resolve(proto.inputType, in: parent),
        responseType: self.resolve(proto.outputType, in: parent), takesStream: proto.clientStreaming,
        answersStream: proto.serverStreaming)
      self.pool.methods.append(method)
    }
  }

  /// The full name of a type. `protoc` writes absolute names, but descriptors may also have relative ones.
  private func resolve(_ name: String, in scope: Scope) throws -> String {
    if try Self.limited(name).isEmpty || name.hasPrefix(".") { return String(name.dropFirst()) }
    var prefix = scope.name[...]
    while !prefix.isEmpty {
      let candidate = "\(prefix).\(name)"
      if self.pool.messages[candidate] != nil || self.pool.enums[candidate] != nil { return candidate }
      prefix = prefix[..<(prefix.lastIndex(of: ".") ?? prefix.startIndex)]
    }
    return name
  }

  private static func camelCase(_ name: String) -> String {
    let words = name.split(separator: "_", omittingEmptySubsequences: false)
    return words.dropFirst().reduce(String(words.first ?? "")) { $0 + $1.prefix(1).uppercased() + $1.dropFirst() }
  }
}
