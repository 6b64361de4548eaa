// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FoundationEssentials
private import Glibc
package import Logging
internal import Support
internal import Transport

/// Writes each event as one line to standard error: as text, as text for the journal, or as a JSON object. Each line is
/// written with one system call, so lines of several threads do not mix.
package struct LineLogHandler: LogHandler {
  package var metadata: Logger.Metadata = [:]
  package var logLevel: Logger.Level
  package var metadataProvider: Logger.MetadataProvider?
  private let format: NodeConfiguration.LogFormat
  private let write: @Sendable ([UInt8]) -> Void

  package init(
    level: Logger.Level, format: NodeConfiguration.LogFormat,
    write: @escaping @Sendable ([UInt8]) -> Void = { LineLogHandler.writeToStandardError($0) }
  ) {
    self.logLevel = level
    self.format = format
    self.write = write
  }

  package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { self.metadata[key] }
    set { self.metadata[key] = newValue }
  }

  package func log(event: LogEvent) {
    var metadata = self.metadataProvider?.get() ?? [:]
    metadata.merge(self.metadata) { _, new in new }
    if let more = event.metadata { metadata.merge(more) { _, new in new } }
    if let error = event.error { metadata["error"] = "\(ReadableErrorText.of(error))" }
    let time = Self.timestamp(WallClock.nanoseconds())
    let line =
      switch self.format {
      case .text: "\(time) \(event.level.rawValue) " + Self.text(event, metadata)
      // The journal adds the time, and reads the level from the number at the beginning of the line; see sd-daemon(3).
      case .journal: "<\(Self.priority(event.level))>" + Self.text(event, metadata)
      case .json: Self.json(time, event, metadata)
      }
    self.write(Array((line + "\n").utf8))
  }

  // MARK: Lines

  private static func text(_ event: LogEvent, _ metadata: Logger.Metadata) -> String {
    var line = "\(event.message)"
    for (key, value) in metadata.sorted(by: { $0.key < $1.key }) {
      let text = "\(value)"
      // Untrusted text must not look like another line, or another key.
      let isPlain =
        !text.isEmpty
        && text.unicodeScalars.allSatisfy { !$0.properties.isWhitespace && !Self.isEscaped($0) && $0 != "\"" }
      line += " \(key)=" + (isPlain ? text : Self.quoted(text))
    }
    return line
  }

  /// The syslog(3) number of a level.
  private static func priority(_ level: Logger.Level) -> Int32 {
    switch level {
    case .trace, .debug: LOG_DEBUG
    case .info: LOG_INFO
    case .notice: LOG_NOTICE
    case .warning: LOG_WARNING
    case .error: LOG_ERR
    case .critical: LOG_CRIT
    }
  }

  private static func json(_ time: String, _ event: LogEvent, _ metadata: Logger.Metadata) -> String {
    var line = "{\"time\":\"\(time)\",\"level\":\"\(event.level.rawValue)\",\"message\":"
    line += Self.quoted(event.message.description)
    if !metadata.isEmpty { line += ",\"metadata\":" + Self.json(.dictionary(metadata)) }
    return line + "}"
  }

  private static func json(_ value: Logger.MetadataValue) -> String {
    switch value {
    case .string(let text): Self.quoted(text)
    case .stringConvertible(let value): Self.quoted(value.description)
    case .array(let values): "[" + values.map { Self.json($0) }.joined(separator: ",") + "]"
    case .dictionary(let values):
      "{"
        + values.sorted { $0.key < $1.key }.map { "\(Self.quoted($0.key)):\(Self.json($0.value))" }
        .joined(separator: ",") + "}"
    }
  }

  /// Whether a scalar must be escaped, so that the log is safe in terminals, and for programs that read it line by
  /// line. All such scalars have at most four hexadecimal digits.
  private static func isEscaped(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    // Control characters, including those of ISO 6429, which begin sequences like ESC.
    case 0...0x1f, 0x7f...0x9f: true
    // Ends of lines and paragraphs.
    case 0x2028, 0x2029: true
    // Characters that change the direction of the following text (Unicode, UAX 9).
    case 0x202a...0x202e, 0x2066...0x2069: true
    default: false
    }
  }

  private static func quoted(_ text: String) -> String {
    var result = "\""
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\"": result += "\\\""
      case "\\": result += "\\\\"
      case "\n": result += "\\n"
      case "\r": result += "\\r"
      case "\t": result += "\\t"
      case _ where Self.isEscaped(scalar): result += "\\u" + Hex.text(of: UInt16(truncatingIfNeeded: scalar.value))
      default: result.unicodeScalars.append(scalar)
      }
    }
    return result + "\""
  }

  /// UTC, in milliseconds: `2031-01-02T03:04:05.678Z`.
  private static func timestamp(_ nanoseconds: Int64) -> String {
    Timestamp(nanoseconds: nanoseconds).description.dropLast("000000Z".count) + "Z"
  }

  package static func writeToStandardError(_ bytes: [UInt8]) {
    // If this fails, the error cannot be reported anywhere.
    bytes.withUnsafeBytes { _ = Glibc.write(STDERR_FILENO, $0.baseAddress, $0.count) }
  }
}
