// SPDX-License-Identifier: Apache-2.0

/// A message or a descriptor that cannot be used.
package struct MappingError: Error, Hashable, CustomStringConvertible {
  /// The field, from the outermost message inwards: names, indices and map keys.
  private var path: [String] = []
  private let problem: String
  /// The type or extension whose descriptor is missing, if that is the problem.
  package let missingSymbol: String?

  init(_ problem: String, missingSymbol: String? = nil) {
    self.problem = problem
    self.missingSymbol = missingSymbol
  }

  package var description: String {
    (self.path.isEmpty ? "it" : "\"\(self.path.joined(separator: "."))\"") + " \(self.problem)"
  }

  static let malformed: MappingError = MappingError("is not valid protobuf")
  static let tooDeep: MappingError = MappingError("is nested more than \(MappingLimits.depthMax) levels deep")

  static func tooLarge(limit: Int) -> MappingError { MappingError("exceeds the limit of \(limit >> 20) MiB") }

  static func unknownType(_ name: String) -> MappingError {
    MappingError("needs the type \(name), which the descriptors do not have", missingSymbol: name)
  }

  /// Runs `body`, and adds a step to the field of its errors.
  static func within<Result>(_ step: @autoclosure () -> String, _ body: () throws -> Result) throws -> Result {
    do { return try body() } catch var error as MappingError {
      error.path.insert(step(), at: 0)
      throw error
    }
  }
}
