// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The state of a domain at one moment, as shown on the page.
package struct DomainStatus: Sendable {
  package enum Health: String, Sendable {
    case well
    /// The process or cluster works, but needs attention soon, or would not survive another failure.
    case warning
    case failed
  }

  /// The processes of one directory.
  package struct Cluster: Sendable {
    /// A path in the tree.
    package var directory: String
    package var health: Health
    /// The leader; nil if there is none, or the processes store nothing.
    package var leader: String?
    /// The number of further processes that may fail without stopping the cluster; negative if it has stopped already.
    /// Nil if unknown, or if it stores nothing.
    package var spareCount: Int?
    package var processes: [Process]

    package init(
      directory: String, health: Health, leader: String? = nil, spareCount: Int? = nil, processes: [Process]
    ) {
      (self.directory, self.health, self.leader) = (directory, health, leader)
      (self.spareCount, self.processes) = (spareCount, processes)
    }
  }

  package struct Process: Sendable {
    /// The path of the process, or its address if the path is unknown.
    package var name: String
    package var addresses: [String]
    package var health: Health
    /// Such as `leader` or `follower`; nil if unknown.
    package var role: String?
    /// Log entries that are not confirmed to be on this process's disk.
    package var lag: UInt64?
    package var usedByteCount: UInt64?
    package var freeByteCount: UInt64?
    package var certificateEnd: Timestamp?
    /// How the process was reached, if not directly.
    package var route: String?
    /// The problem of the process, for example that it does not answer; nil for none.
    package var problem: String?

    package init(name: String, addresses: [String] = [], health: Health) {
      (self.name, self.addresses, self.health) = (name, addresses, health)
    }
  }

  /// A problem, and its remedy.
  package struct Finding: Sendable {
    package var health: Health
    package var problem: String
    package var remedy: String
    package var command: String?
    /// Advice for less likely causes.
    package var alternatives: String?

    package init(health: Health, problem: String, remedy: String, command: String? = nil, alternatives: String? = nil) {
      (self.health, self.problem, self.remedy, self.command) = (health, problem, remedy, command)
      self.alternatives = alternatives
    }
  }

  /// A connection that is relayed or was not established by dialling, or a tunnel that the process relays for two
  /// others.
  package struct Link: Sendable {
    package var process: String
    package var peer: String
    package var kind: String
    package var byteCount: UInt64
    package var age: Duration

    package init(process: String, peer: String, kind: String, byteCount: UInt64, age: Duration) {
      (self.process, self.peer, self.kind, self.byteCount, self.age) = (process, peer, kind, byteCount, age)
    }
  }

  package var domain: String
  package var time: Timestamp
  /// Sorted by directory.
  package var clusters: [Cluster] = []
  /// Most urgent first.
  package var findings: [Finding] = []
  /// Nil if no cluster lists its tasks, for example because the caller may not see them.
  package var tasks: [BackgroundTask]?
  /// Nil if no process lists its links, for example because the caller may not see them.
  package var links: [Link]?
  /// Bytes that the processes have relayed since they started.
  package var relayedByteCount: UInt64 = 0
  /// Sentences that say which parts were not examined.
  package var omissions: [String] = []

  package init(domain: String, time: Timestamp) { (self.domain, self.time) = (domain, time) }

  /// Whether no finding needs attention.
  package var isWell: Bool { self.findings.allSatisfy { $0.health == .well } }
}

/// The people and programs with a credential in a domain, without processes.
package struct DomainPeopleList: Sendable {
  package struct Person: Sendable {
    package var path: String
    /// When the certificate in the credential file expires or expired; nil if the file cannot be verified. The person
    /// may have a renewed certificate, which lasts longer.
    package var expires: Timestamp?
    package var problem: String?
    /// Ownership, keys and permissions that name this principal, and permissions of a group that contains it.
    package var rights: [Right] = []
    package var devices: [Device] = []

    package init(path: String, expires: Timestamp? = nil, problem: String? = nil) {
      (self.path, self.expires, self.problem) = (path, expires, problem)
    }
  }

  package struct Device: Sendable {
    package var name: String
    package var isLogin: Bool
    package var expires: Timestamp?
    package var problem: String?
  }

  package struct Right: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
      case owner
      /// A sum of 4 for read, 2 for write, 1 for execute.
      case permission(UInt8)
      case key
      /// Chooses the members of a shared folder.
      case manager
      case member(mayWrite: Bool)
    }

    package var directory: String
    package var kind: Kind

    package init(directory: String, kind: Kind) { (self.directory, self.kind) = (directory, kind) }
  }

  /// Sorted by path.
  package var people: [Person]
  /// Sentences that say which parts were not examined.
  package var omissions: [String]

  package init(people: [Person], omissions: [String] = []) { (self.people, self.omissions) = (people, omissions) }
}
