// SPDX-License-Identifier: Apache-2.0

import DaemonClusters
import GRPCCore
import Transport

/// Whether the table allows a call to a kind of caller.
enum Cell: Sendable {
  case yes
  case no
}

/// Makes a call as one kind of caller, with a request that has an effect if it is allowed.
typealias Attempt = @Sendable (Visit) async throws -> Outcome

/// One case of a call.
struct Row: Sendable {
  /// Describes the request.
  let what: String
  let cells: [Party: Cell]
  /// The login's cell, for a file that its person owns. Otherwise the login may do what all people may.
  let login: Cell?
  let attempt: Attempt
  let door: Domain.Door
  /// Reasons that a refusal may have, besides PERMISSION_DENIED.
  let refusals: Set<String>
  /// Reasons with which an allowed call may fail, because this small domain lacks what the call needs.
  let ends: Set<String>
  /// Why the table says so.
  let why: String

  /// Takes the cells in the order of ``Party/columns``.
  init(
    _ what: String, _ rootOwner: Cell, _ directoryOwner: Cell, _ person: Cell, _ keyHolder: Cell, _ process: Cell,
    _ store: Cell, _ gateway: Cell, _ neighbour: Cell, _ guest: Cell, _ anonymous: Cell, at door: Domain.Door = .front,
    try attempt: @escaping Attempt, or refusals: Set<String> = [], ends: Set<String> = [], login: Cell? = nil,
    why: String
  ) {
    self.what = what
    let cells = [
      rootOwner, directoryOwner, person, keyHolder, process, store, gateway, neighbour, guest, anonymous,
    ]
    self.cells = Dictionary(uniqueKeysWithValues: zip(Party.columns, cells))
    self.login = login
    self.attempt = attempt
    self.door = door
    self.refusals = refusals
    self.ends = ends
    self.why = why
  }

  private func cell(for party: Party, of call: SchemaCall) -> Cell? {
    switch party {
    case .device: return self.cells[.rootOwner]
    case .login:
      if let login { return login }
      let people: [Party] = [.rootOwner, .directoryOwner, .person, .keyHolder, .guest]
      return people.allSatisfy { self.cells[$0] == .yes } && Table.isOpenToLogins(call) ? .yes : .no
    default: return self.cells[party]
    }
  }

  /// Describes how an outcome differs from the table; nil if it does not.
  ///
  /// - Parameter expected: a cell to use instead of the table's.
  func complaint(
    about outcome: Outcome, for party: Party, by way: Way, of call: SchemaCall, expected: Cell? = nil
  ) -> String? {
    if case .noSuchWay = outcome.answer { return nil }
    guard let cell = expected ?? self.cell(for: party, of: call) else {
      switch outcome.answer {
      case .shutOut where outcome.hasChanged != true: return nil
      // Where another cluster stores the credential, the process asks that cluster at the first call, after the
      // handshake.
      case .refused(let details) where party == .removed && self.door != .front && outcome.hasChanged != true:
        return details.code == .permissionDenied ? nil : "should be refused, and gets \(details)"
      // Such a node gives its proof to anonymous callers, too, so it does not ask.
      case .given where party == .removed && self.door != .front && call.name == Table.nodeProof: return nil
      default: return "should not get through the handshake: \(outcome)"
      }
    }
    // Anonymous callers cannot send messages.
    let isAllowed = cell == .yes && !(party == .anonymous && way == .message)
    switch outcome.answer {
    case .given:
      if !isAllowed { return "should be refused, and is allowed" }
      return outcome.hasChanged == false ? "is answered, and nothing was done" : nil
    case .refused(let details):
      if outcome.hasChanged == true { return "is refused, and it was done all the same" }
      let reason = details.reason ?? ""
      if isAllowed { return self.ends.contains(reason) ? nil : "should be allowed, and gets \(details)" }
      if "\(details)".contains(Domain.secret) { return "is refused, and told what is there: \(details)" }
      let isRefusal =
        details.code == .permissionDenied && reason == "PERMISSION_DENIED" || self.refusals.contains(reason)
      return isRefusal ? nil : "should be refused, and gets \(details)"
    case .shutOut(let why): return "does not get an answer: \(why)"
    case .noSuchWay: return "cannot be called in this way"
    }
  }
}

/// A call of the schema, by its full name, and its cases.
struct CallRows: Sendable {
  let name: String
  let rows: [Row]

  init(_ name: String, _ rows: [Row]) {
    self.name = name
    self.rows = rows
  }
}
