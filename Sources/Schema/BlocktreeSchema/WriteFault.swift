// SPDX-License-Identifier: Apache-2.0

/// A rule that the messages of a write break.
package enum WriteFault: Error, Hashable, Sendable {
  /// The stream ended without its size, or with a wrong one.
  case incomplete
  case messageAfterWholeWrite
  case messageAfterTotal
  case misplacedHeader
  case wrongStepSize
  case unknownMode
  case strayOffset
  case missingToken
  case strayToken
  case needsWholeFile(field: String)
  /// A write in place by path has an operation id, but several messages.
  case operationOfSeveralSteps
  case tooMuchData(byteCount: Int)
  case tooManyZeros

  /// The field that the caller must correct.
  package var field: String {
    switch self {
    case .incomplete, .messageAfterTotal: "total_byte_count"
    case .messageAfterWholeWrite, .tooMuchData: "data"
    case .misplacedHeader: "header"
    case .wrongStepSize: "step_byte_count"
    case .unknownMode: "write_mode"
    case .strayOffset: "offset"
    case .missingToken, .strayToken: "replaced_token"
    case .needsWholeFile(let field): field
    case .operationOfSeveralSteps: "operation"
    case .tooManyZeros: "zeros"
    }
  }

  /// Says what is wrong, and what to send instead.
  package var message: String {
    switch self {
    case .incomplete:
      "The write did not end with the size of its data; send the size of all data and zeros as total_byte_count in "
        + "the last message, or send one Write message with the header and all data. For an empty file, send "
        + "total_byte_count 0."
    case .messageAfterWholeWrite:
      "A first message with data is the whole write, but another one followed; send the header alone, then the data, "
        + "and total_byte_count in the last message."
    case .messageAfterTotal: "A message follows the end of the write; send total_byte_count only in the last message."
    case .misplacedHeader: "The header is missing or repeated; send it in the first message, and only there."
    case .wrongStepSize: "The data of the write does not have the size in step_byte_count."
    case .unknownMode: "The write_mode is unknown."
    case .strayOffset: "This write_mode has no offset; omit the offset, or use WRITE_MODE_AT_OFFSET."
    case .missingToken: "WRITE_MODE_REPLACE_UNCHANGED needs replaced_token; send the content_token of the file."
    case .strayToken: "This write_mode accepts no replaced_token; omit the write_mode to replace an unchanged file."
    case .needsWholeFile(let field): "Only a write of a whole file accepts \(field)."
    case .operationOfSeveralSteps:
      "A write in place by path accepts an operation id only in one message; send the header and all data together."
    case .tooMuchData: "A message has more than 1 MiB of data; divide the data into several messages."
    case .tooManyZeros: "The write has more zeros than a file can hold."
    }
  }
}
