// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import ProtobufJSON

/// The output of `btrpc rpc --describe`: a method, a service or a type, with the types that it uses.
struct SchemaDescription: Encodable {
  private enum CodingKeys: CodingKey {
    case methods, types
  }

  private let methods: [Rpc.Method]
  private let types: [TypeDescription]
  /// Whether a complete description would show more.
  private let isPartial: Bool

  /// - Parameter isComplete: whether to include the advanced part of the schema. An advanced method is always described
  ///   if `typed` names it.
  init(of typed: SchemaName, in schema: ServerSchema, isComplete: Bool) async throws {
    let name: String = try await schema.fullName(of: typed, onlyMethods: false)
    let named: [DescriptorPool.Method] = try await schema.methods(named: name)
    let pool: DescriptorPool = await schema.pool
    let comments: SourceComments = await schema.comments
    let omitted: Set<String> = isComplete ? [] : comments.advanced

    let shown: [DescriptorPool.Method] = named.filter { $0.fullName == name || !omitted.contains($0.fullName) }
    let roots: [String] = [name] + shown.flatMap { [$0.requestType, $0.responseType] }
    let used: [TypeDescription] = TypeDescription.all(
      from: roots, in: pool, comments: comments.lines, omitting: omitted)
    var types: [TypeDescription] = used
    if let method = shown.first, method.fullName == name, Self.isEverydayChange(method, in: pool, advanced: omitted) {
      // The caller of a change mainly needs the request, so the types within the response are only named.
      types = TypeDescription.all(from: [method.requestType], in: pool, comments: comments.lines, omitting: omitted)
      types += used.filter { $0.name == method.responseType }
    }

    self.methods = shown.map { (method: DescriptorPool.Method) -> Rpc.Method in
      var described: Rpc.Method = Rpc.Method(method)
      described.comment = comments.lines[method.fullName]?.joined(separator: "\n")
      described.requestTemplate = RequestTemplate(pool, omitting: omitted).json(of: method.requestType)
      return described
    }
    self.types = types
    self.isPartial = shown.count < named.count || types.count < used.count || types.contains { $0.omittedCount != nil }
  }

  /// The description in the style of a schema file.
  var lines: [String] {
    var lines: [String] = self.methods.flatMap { TypeDescription.commentLines($0.comment) + [$0.signature] }
    lines += self.types.flatMap(\.lines)
    if self.methods.count == 1, let template = self.methods.first?.requestTemplate {
      lines += ["// Request template:", template]
    }
    if self.isPartial { lines.append("// This is the everyday part. Add --all to see the rest.") }
    return lines
  }

  /// Whether a method of Blocktree changes state, and stands above the advanced methods of its service.
  private static func isEverydayChange(
    _ method: DescriptorPool.Method, in pool: DescriptorPool, advanced: Set<String>
  ) -> Bool {
    guard SchemaCall.named(method.fullName)?.changesState == true, !advanced.contains(method.fullName) else {
      return false
    }
    return pool.methods.contains { $0.service == method.service && advanced.contains($0.fullName) }
  }
}
