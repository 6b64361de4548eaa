// SPDX-License-Identifier: Apache-2.0

package import SwiftProtobuf

/// The comments in descriptors, by names such as `a.Type`, `a.Type.field` and `a.Service/Method`.
package struct SourceComments: Sendable {
  /// Begins the comment of the first advanced call, field or enum value of a service or type: see `CONTRIBUTING.md`.
  package static let advancedMarker: String = "--- Advanced ---"

  /// The lines of each comment, without the marker.
  package private(set) var lines: [String: [String]] = [:]
  /// The names of the members that have the marker, or follow a member that has it.
  package private(set) var advanced: Set<String> = []

  package init(_ files: some Sequence<Google_Protobuf_FileDescriptorProto>) {
    for file in files {
      let prefix: String = file.package.isEmpty ? "" : "\(file.package)."
      var markedPaths: [[Int]] = []
      for location in file.sourceCodeInfo.location where location.hasLeadingComments {
        let path: [Int] = location.path.map { Int($0) }
        guard let name = Self.name(at: path[...], in: file) else { continue }
        var parts: [Substring] = location.leadingComments.split(separator: "\n", omittingEmptySubsequences: false)
        if parts.last?.isEmpty == true { parts.removeLast() }
        var lines: [String] = parts.map { String($0.trimmingPrefix(" ")) }
        if lines.first == Self.advancedMarker, path.count > 2, path[path.count - 2] == Self.membersField {
          lines.removeFirst()
          markedPaths.append(path)
        }
        self.lines[prefix + name] = lines
      }
      for var path in markedPaths {
        while let name = Self.name(at: path[...], in: file), self.advanced.insert(prefix + name).inserted {
          path[path.count - 1] += 1
        }
      }
    }
  }

  // A path alternates between a field's number in descriptor.proto and an index in that field.

  /// The field that holds a service's calls, a message's fields, and an enum's values.
  private static let membersField: Int = 2

  private static func name(at path: ArraySlice<Int>, in file: Google_Protobuf_FileDescriptorProto) -> String? {
    if let message = self.element(4, of: file.messageType, path) {
      return self.name(at: path.dropFirst(2), in: message)
    }
    if let type = self.element(5, of: file.enumType, path) { return self.name(at: path.dropFirst(2), in: type) }
    guard let service = self.element(6, of: file.service, path) else { return nil }
    if path.count == 2 { return service.name }
    return self.element(2, of: service.method, path.dropFirst(2)).map { "\(service.name)/\($0.name)" }
  }

  private static func name(at path: ArraySlice<Int>, in message: Google_Protobuf_DescriptorProto) -> String? {
    if path.isEmpty { return message.name }
    let inner: String? =
      self.element(2, of: message.field, path)?.name
      ?? self.element(3, of: message.nestedType, path).flatMap { self.name(at: path.dropFirst(2), in: $0) }
      ?? self.element(4, of: message.enumType, path).flatMap { self.name(at: path.dropFirst(2), in: $0) }
    return inner.map { "\(message.name).\($0)" }
  }

  private static func name(at path: ArraySlice<Int>, in type: Google_Protobuf_EnumDescriptorProto) -> String? {
    path.isEmpty ? type.name : self.element(2, of: type.value, path).map { "\(type.name).\($0.name)" }
  }

  private static func element<Element>(_ field: Int, of elements: [Element], _ path: ArraySlice<Int>) -> Element? {
    guard path.first == field, let index = path.dropFirst().first, elements.indices.contains(index) else { return nil }
    return elements[index]
  }
}
