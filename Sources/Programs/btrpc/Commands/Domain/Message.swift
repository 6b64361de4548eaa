// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import CommandParsing
internal import Foundation
private import Glibc
internal import Signals

/// `btrpc message`
struct MessageCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "message",
    abstract: "Send messages to services that programs host, or host a service.",
    discussion: """
      EXAMPLES:
        btrpc message serve --scope / --service shout -- tr a-z A-Z
        btrpc message call --scope / --service shout hello

      See docs/services.md#messages.
      """,
    subcommands: [MessageCall.self, MessageSend.self, MessageServe.self, ActorEndWatch.self])
}

/// The receiver and the content of a message.
struct MessageOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp("The directory whose nodes host the service.", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var scope: RemotePath?

  @Option(help: ArgumentHelp("The service.", valueName: "name"))
  var service: String?

  @Option(
    help: ArgumentHelp(
      "The address of one program, instead of a service, as \"message serve\" prints it.", valueName: "address"))
  var actor: String?

  @Flag(help: "If the directory does not have the service, use the nearest directory above that has it.")
  var nearest = false

  @Flag(help: "Send the message to every program that hosts the service in the directory, and print each result.")
  var all: Bool = false

  @Option(help: ArgumentHelp("The type of the message, for the receiver.", valueName: "type"))
  var type = ""

  @Argument(help: "The message; \"-\" (the default) reads it from standard input.")
  var text = "-"

  /// The receiver of a message.
  enum Receiver {
    case service(String, FindKind, scope: String)
    case all(String, scope: String)
    case actor(String)

    var scope: String? { if case .actor = self { nil } else { self.text } }

    /// The name of the receiver in error messages.
    var text: String {
      switch self {
      case .service(_, _, let scope), .all(_, let scope): scope
      case .actor(let address): address
      }
    }
  }

  func validate() throws { _ = try self.receiver }

  var receiver: Receiver {
    get throws {
      switch (self.scope, self.service, self.actor) {
      case (let scope?, let service?, nil) where self.all:
        guard !self.nearest else { throw ValidationError("Choose either --all or --nearest.") }
        return .all(service, scope: scope.text)
      case (let scope?, let service?, nil):
        return .service(service, self.nearest ? .nearest : .contained, scope: scope.text)
      case (nil, nil, let actor?) where !self.nearest && !self.all: return .actor(actor)
      default: throw ValidationError("Name a service with --scope and --service, or one program with --actor.")
      }
    }
  }

  /// Passes the message and its receiver to `body`, which sends the message with the trace from the environment.
  func withMessage<Answer>(_ body: (MessagePayload, Receiver) async throws -> Answer) async throws -> Answer {
    let (payload, receiver) = (try self.payload(), try self.receiver)
    let trace = ProcessInfo.processInfo.environment[Self.traceVariable] ?? ""
    return try await MessageOrigin.$current.withValue(MessageOrigin(traceParent: trace)) {
      try await withErrorPath(receiver.scope, label: receiver.text) {
        do { return try await body(payload, receiver) } catch let error as BlocktreeError where error.mayBeDone {
          throw StatusFailure(status: error, description: "\(receiver.text): \(MessageReport.text(for: error))")
        }
      }
    }
  }

  /// The environment variable with the trace context, as OpenTelemetry defines it.
  static let traceVariable = "TRACEPARENT"

  private func payload() throws -> MessagePayload {
    let limit = Client.payloadByteCountMax
    let bytes =
      self.text == "-" ? try BoundedInput.readAll(STDIN_FILENO, limit: limit) : LocalNameEncoding.bytes(self.text)
    guard let bytes else {
      throw BlocktreeError(
        code: .invalidArgument, reason: .tooLarge,
        message: "the message is too large; the limit is \(limit >> 20) MiB",
        metadata: ["field": "data", "limit": "\(limit)"])
    }
    return MessagePayload(typeName: self.type, bytes: bytes)
  }
}

/// `btrpc message call`
struct MessageCall: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "call",
    abstract: "Call a service, and print its response.",
    discussion: """
      EXAMPLES:
        btrpc message call --scope / --service shout hello
        btrpc message call --scope /site --service resize < big.png > small.png
        btrpc message call --scope /site --all --service uptime ""

      See docs/services.md#messages.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var message: MessageOptions

  @Option(
    name: .customLong("patience"),
    help: ArgumentHelp("How long to wait for the response, up to 10m.", valueName: "seconds"))
  var answerTimeout = DurationArgument(seconds: 10)

  func validate() throws {
    guard self.answerTimeout.seconds > 0, self.answerTimeout.seconds <= 600 else {
      throw ValidationError("Wait for up to 600 seconds.")
    }
  }

  func run(_ client: Client) async throws {
    let patience = Duration.seconds(self.answerTimeout.seconds)
    try await self.message.withMessage { payload, receiver in
      switch receiver {
      case .service(let service, let kind, let scope):
        try await self.print(client.call(service, kind, scope: scope, payload, patience: patience))
      case .all(let service, let scope):
        let results = try await client.callAll(service, scope: scope, payload, patience: patience)
        try MessageReport.print(results, asJSON: self.options.json) { $0 }
      case .actor(let actor): try await self.print(client.call(actor: actor, payload, patience: patience))
      }
    }
  }

  private func print(_ answer: MessagePayload) throws {
    if self.options.json {
      return try JSONOutput.print(
        Answer(type: answer.typeName, data: Data(answer.bytes), text: String(validating: answer.bytes, as: UTF8.self)))
    }
    try FileHandle.standardOutput.write(contentsOf: Data(answer.bytes))
  }

  private struct Answer: Encodable {
    var type: String
    /// In base64.
    var data: Data
    /// Nil if the answer is not text.
    var text: String?
  }
}

/// `btrpc message send`
struct MessageSend: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "send",
    abstract: "Send a message to a service, without waiting for a response.",
    discussion: """
      EXAMPLES:
        btrpc message send --scope /site --service log "the door was opened"

      To know that the program has handled the message, use 'btrpc message call'.
      """)

  @OptionGroup var options: GlobalOptions
  @OptionGroup var message: MessageOptions

  func run(_ client: Client) async throws {
    try await self.message.withMessage { payload, receiver in
      switch receiver {
      case .service(let service, let kind, let scope): try await client.send(service, kind, scope: scope, payload)
      case .all(let service, let scope):
        let results = try await client.sendAll(service, scope: scope, payload)
        try MessageReport.print(results, asJSON: self.options.json) { nil }
      case .actor(let actor): try await client.send(actor: actor, payload)
      }
    }
  }
}

/// `btrpc message serve`
struct MessageServe: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "serve",
    abstract: "Host a service: run a command for each message.",
    discussion: """
      EXAMPLES:
        btrpc message serve --scope / --service shout -- tr a-z A-Z

      The command gets the message on standard input, and the sender's verified path in BLOCKTREE_SENDER. Its output \
      is the response.

      See docs/services-reference.md#messages.
      """)

  @OptionGroup var options: GlobalOptions

  @Option(
    help: ArgumentHelp("The directory whose nodes offer the service.", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var scope: RemotePath

  @Option(help: ArgumentHelp("The service; may be repeated.", valueName: "name"))
  var service: [String]

  @Option(help: ArgumentHelp("How many commands run at a time, 1 to 256.", valueName: "count"))
  var concurrency = 4

  @Argument(parsing: .postTerminator, help: "The command and its arguments.")
  var command: [String] = []

  func validate() throws {
    guard !self.command.isEmpty else { throw ValidationError("Name a command, after \"--\".") }
    guard (1...256).contains(self.concurrency) else { throw ValidationError("Run 1 to 256 commands at a time.") }
  }

  func run(_ client: Client) async throws {
    let command = self.command
    let signals = Signals.received([SIGINT, SIGTERM, SIGHUP])
    let notice = Task {
      try await Task.sleep(for: .seconds(self.options.timeout.seconds))
      CommandOutput.printError(
        Terminal.escaped("btrpc: no node of \(self.scope.text) has accepted the service yet; still trying"))
    }
    defer { notice.cancel() }
    try await race {
      try await withErrorPath(self.scope.text) {
        try await client.host(
          self.service, in: self.scope.text, concurrency: self.concurrency,
          attached: { place in
            notice.cancel()
            CommandOutput.printError("btrpc: hosting at \(place.process), as \(place.actor)")
          }
        ) { message in
          do {
            return try await MessageCommandRunner.run(command, message)
          } catch let refusal as MessageRefusal where !message.isCall {
            CommandOutput.printError(
              Terminal.escaped("btrpc: a message from \(message.sender) failed: \(refusal.reason)"))
            throw refusal
          }
        }
      }
    } against: {
      try await MessageCommandRunner.endAll(on: signals)
    }
  }
}

/// `btrpc message watch`: waits until an actor has ended.
struct ActorEndWatch: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "watch",
    abstract: "Wait until an actor has ended.",
    discussion: """
      EXAMPLES:
        btrpc message watch /site/nas1@5f1c0e9b22d1a7c4.42 && echo "it has ended"

      See docs/actors.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Argument(help: ArgumentHelp("Its address, as \"message serve\" prints it.", valueName: "address"))
  var actor: String

  func run(_ client: Client) async throws {
    try await withErrorPath(nil, label: self.actor) { try await client.waitForEnd(ofActor: self.actor) }
  }
}

/// Runs a command for each message.
private enum MessageCommandRunner {
  /// Passes the first signal on to the running commands. This program ends only after them, because the senders may
  /// call another host as soon as it has ended.
  ///
  /// - Throws: the exit status of this program.
  static func endAll(on signals: AsyncStream<ReceivedSignal>) async throws {
    for await received in signals {
      // A second signal must end this program at once.
      Signals.terminate(on: received.number)
      // A terminal has already sent the signal to the commands.
      if !received.isFromKernel { ChildProcessTree.signal(received.number) }
      throw ExitCode(128 + received.number)
    }
  }

  static func run(_ command: [String], _ message: ReceivedMessage) async throws -> MessagePayload {
    try await withCheckedThrowingContinuation { continuation in
      // Use a dedicated thread, because it blocks on the command and its pipes.
      Thread.detachNewThread {
        continuation.resume(with: Result { try self.runAndWait(command, message) })
      }
    }
  }

  private static func runAndWait(_ command: [String], _ message: ReceivedMessage) throws -> MessagePayload {
    let process = Process()
    process.executableURL = URL(filePath: "/usr/bin/env")
    process.arguments = command.map { LocalNameEncoding.decodeArgument($0) }
    process.environment = ProcessInfo.processInfo.environment.merging(
      [
        "BLOCKTREE_SENDER": message.sender, "BLOCKTREE_SENDER_ACTOR": message.origin.actor,
        "BLOCKTREE_TYPE": message.payload.typeName, MessageOptions.traceVariable: message.origin.traceParent,
      ]
    ) { _, new in new }
    let (input, output, errors) = (Pipe(), Pipe(), Pipe())
    (process.standardInput, process.standardOutput, process.standardError) = (input, output, errors)
    do { try process.run() } catch { throw MessageRefusal("the command cannot be started") }
    // Use a thread for each pipe: the command may write to both outputs before it has read all its input.
    Thread.detachNewThread {
      try? input.fileHandleForWriting.write(contentsOf: Data(message.payload.bytes))
      try? input.fileHandleForWriting.close()
    }
    let complaints = ErrorOutput()
    let done = DispatchSemaphore(value: 0)
    Thread.detachNewThread {
      complaints.set((try? errors.fileHandleForReading.read(upToCount: 1_000)) ?? Data())
      // Read and discard the rest, so that the pipe does not fill up.
      while let more = try? errors.fileHandleForReading.read(upToCount: 65_536), !more.isEmpty {}
      done.signal()
    }
    let answer = try BoundedInput.readAll(output.fileHandleForReading.fileDescriptor, limit: Client.payloadByteCountMax)
    // The command may write forever, and ignore that its pipe is closed.
    if answer == nil, process.isRunning { kill(process.processIdentifier, SIGKILL) }
    try? output.fileHandleForReading.close()
    done.wait()
    process.waitUntilExit()
    guard let answer else { throw MessageRefusal("the answer is too large") }
    guard process.terminationStatus == 0 else {
      let line = complaints.text.split(whereSeparator: \.isNewline).first.map(String.init)
      throw MessageRefusal(line ?? "the command failed with status \(process.terminationStatus)")
    }
    return MessagePayload(bytes: answer)
  }

  /// The beginning of the command's standard error output.
  private final class ErrorOutput: Sendable {
    private let data = Mutex(Data())
    func set(_ data: Data) { self.data.withLock { $0 = data } }
    var text: String { String(decoding: self.data.withLock { $0 }, as: UTF8.self) }
  }
}
