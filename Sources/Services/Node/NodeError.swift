// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
package import SectorStore
internal import Support
package import Trust

/// Why a node was not made, did not start, or stopped. The description says in one line what failed and what to do.
package enum NodeError: Error, Sendable {
  /// `init` and `request` need a directory that does not exist, or is empty.
  case directoryInUse(String)
  /// The directory has a node, so it needs no setup.
  case alreadySetUp(ExistingNode)
  /// An invitation's code is not valid, perhaps because this node has joined with it.
  case codeUsed(ExistingNode)
  /// A file exists where `init` and `request` make a node's directory.
  case inTheWay(String)
  /// Another process is making a node here.
  case beingMade(String)
  /// Another process runs the node in this directory, or restores its store.
  case inUse(String)
  /// The path is not a node's directory, as made by `init` or `request`.
  case notANode(String)
  case missing(String)
  /// Other users than the owner may use the file.
  case tooOpen(String, mode: UInt16)
  case foreignOwner(String)
  case malformed(String, why: String)
  /// The file was written by a newer release.
  case newerVersion(String, found: Int, supported: Int)
  /// A key file could not be read or written.
  case keyFile(String, KeyFileError)
  /// The root key that the user has named cannot be read.
  case rootKey(String, KeyFileError)
  /// A certificate or credential does not verify.
  case untrusted(String, TrustError)
  /// The credential is not for this node. The text says why.
  case wrongCredential(String)
  /// A malformed setting, and the expected form.
  case setting(String, expected: String)
  /// The store could not be opened.
  case store(String, StoreError)
  /// The system allows fewer open files than the store needs.
  case openFileLimit(needed: UInt64, allowed: UInt64)
  /// The node has no store yet, but this folder has a part of it.
  case unfinishedRestore(String)
  /// The store failed while it ran, and the node stopped.
  case storeFailed(String)
  /// Damage was found in the store while the node ran, and the node stopped. Names the damaged part.
  case storeDamaged(String)
  /// The leader has not permitted deleting the store. The text says why.
  case storeNeeded(String)
  /// Other members answer, but none shows a quorum without this stopped member.
  case storeNeededForQuorum
  /// Deleting the store could lose data. The text says why.
  case storeMayBeUnique(String)
  /// The store does not belong to this node.
  case inconsistent(String)
  /// The credential names no service that a node has.
  case servesNothing(TreePath)
  /// A gateway was not given the key of the directory that it should serve.
  case noKey(TreePath)
  /// A backup could not be restored. The text says why.
  case restoreFailed(String)
  /// The disk took too long for a write while a new store was filled.
  case diskStalled
  /// The node got no new credential. The text says why.
  case renewalFailed(String)
  /// Another process runs with the same keys and store, at this address if it is known.
  case runsTwice(TreePath, at: NetworkAddress?)
  case cannotListen(String, why: String)
  /// The node in this directory has failed `btnode health`.
  case unhealthy(String, why: String)
  /// systemd did not start this unit.
  case unitNotStarted(String)
  case system(call: String, path: String, code: Int32, text: String)
}

extension NodeError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .directoryInUse(let path): "\(path) is not empty; choose another directory"
    case .alreadySetUp(let node): "\(node); nothing was changed; if it is not running, start it: \(node.startCommand)"
    case .codeUsed(let node):
      "this code was used, withdrawn, or has expired; if it was for \(node.name.path), that node only needs to run: "
        + node.startCommand
    case .inTheWay(let path): "\(path) is not a directory; move it away, or choose another path"
    case .beingMade(let path): "another program is creating a node at \(path)"
    case .inUse(let path): "\(path) is in use by another running node, or by 'btnode restore'"
    case .notANode(let path): "\(path) is not a node's directory; make one with 'btnode init' or 'btnode request'"
    case .storeNeeded(let why): "the store was kept, because the cluster may need it: \(why); see 'btrpc doctor'"
    case .storeNeededForQuorum:
      "the store was kept, because the other members have no quorum without it; start them, wait until each is a "
        + "follower, and try again, or add --force, after which the cluster may need 'btrpc cluster recover'; if this "
        + "store was rolled back to an older copy, do not start the node with it"
    case .storeMayBeUnique(let why): "the store was kept, because \(why); --accept-loss deletes it anyway"
    case .missing(let path): "\(path) is missing"
    case .tooOpen(let path, let mode):
      "\(path) is open to others (mode 0\(String(mode, radix: 8))); close it with 'chmod go= \(ShellWord.quoted(path))'"
    case .foreignOwner(let path): "\(path) belongs to another user of this machine; run as that user"
    case .malformed(let path, let why): "\(path) cannot be read: \(why)"
    case .newerVersion(let path, let found, let supported):
      "\(path) has version \(found); this release only knows versions up to \(supported); use a newer release"
    case .keyFile(let path, let error): Self.describe(path, error)
    case .rootKey(let path, let error): Self.describe(rootKey: path, error)
    case .untrusted(let path, .expired):
      "\(path) has expired, by the clock of this machine; if that is right, renew it with an authority's profile or the "
        + "root key: "
        + "btnode renew --dir \(Self.directory(of: path)) --profile PROFILE (or --root-key FILE)"
    case .untrusted(let path, .notYetValid):
      "\(path) is not valid yet by this machine's clock; check the clock, and try again"
    case .untrusted(let path, let error): "\(path) cannot be trusted: \(error.sentence)"
    case .wrongCredential(let why): "the credential is not for this node: \(why)"
    case .setting(let name, let expected): "the setting \(name) must be \(expected)"
    case .store(let path, .locked): "\(path) is in use by another running node"
    case .store(let path, .newerFormat(let found, let supported)):
      "\(path) has format \(found); this release only knows formats up to \(supported); use a newer release"
    case .store(let path, .notAStore): "\(path) is not a store; \(Self.damageAdvice(for: path))"
    case .store(let path, .noSpace): "\(path) cannot be opened, as its disk is full; make room on it"
    case .openFileLimit(let needed, let allowed):
      "the store needs \(needed) open files, but the limit is \(allowed); \(Self.openFileAdvice)"
    case .store(let path, .io(.failed(_, EMFILE))): "\(path) needs more open files than allowed; \(Self.openFileAdvice)"
    case .unfinishedRestore(let path):
      "\(path) is an unfinished restore; repeat 'btnode restore' to continue it, or delete that folder"
    case .store(let path, .io(.failed(_, let code))):
      "\(path) cannot be opened: \(String(cString: strerror(code)))"
    case .store(let path, .io(.notFound)):
      "\(path) cannot be opened, as a part is missing ('store', 'log' or 'data'); put it back, or see docs/recovery.md"
    case .store(let path, .damaged(let place)):
      "\(path) cannot be opened: damaged(\(place)); \(Self.damageAdvice(for: path))"
    case .store(let path, let error): "\(path) cannot be opened: \(error)"
    case .diskStalled: "nothing was created, because the disk did not finish a write in time; check it, and try again"
    case .storeFailed(let why):
      "the store has failed, and the node stopped to avoid serving wrong data: \(why); check the disk, then start again"
    case .storeDamaged(let place):
      "the store is damaged, and the node stopped to avoid serving wrong data: \(place); "
        + Self.damageAdvice(for: "DIR/generation-1")
    case .inconsistent(let why): "the node's files do not belong together: \(why)"
    case .servesNothing(let path):
      "the credential of \(path) names neither the service 'sector' nor 'filesystem', so there is nothing to serve"
    case .noKey(let directory):
      "this node does not have the key of \(directory), which it must serve; certify it again with 'btrpc node "
        + "add --replace'"
    case .restoreFailed(let why), .renewalFailed(let why): why
    case .runsTwice(let path, let address):
      "another node runs as \(path)\(address.map { " at \($0)" } ?? ""), and this directory and its directory are "
        + "copies; stop one of the two, and remove its directory; a second node needs its own keys ('btnode "
        + "request', 'btrpc node add', 'btnode join')"
    case .cannotListen(let address, let why): "cannot listen on \(address): \(why)"
    case .unhealthy(let path, let why): "the node in \(path) is not healthy: \(why)"
    case .unitNotStarted(let unit): "\(unit) did not start; for the reason, see 'systemctl status \(unit)'"
    case .system(let call, let path, _, let text): "\(path): \(call): \(text)"
    }
  }

  private static let openFileAdvice: String = "raise the hard limit, with 'ulimit -Hn' as root or systemd's LimitNOFILE"

  private static func damageAdvice(for store: String) -> String {
    "keep the store, and start the other members; if there are none, salvage it: btnode restore --dir "
      + "\(ShellWord.quoted(Self.directory(of: store))) --from \(ShellWord.quoted(store)) --accept-loss; see "
      + "docs/recovery.md#damaged-data"
  }

  private static func directory(of file: String) -> String { OwnerOnlyFiles.split(file).parent }

  private static func describe(rootKey path: String, _ error: KeyFileError) -> String {
    let name: String = RootKeyFile.displayName(of: path)
    guard let problem: String = error.rootKeyProblem else { return Self.describe(name, error) }
    return "\(name) cannot be used: \(problem)"
  }

  private static func describe(_ path: String, _ error: KeyFileError) -> String {
    switch error {
    case .notFound: "\(path) is missing"
    case .alreadyExists: "\(path) exists already"
    case .tooOpen(let mode): Self.tooOpen(path, mode: mode).description
    case .foreignOwner: Self.foreignOwner(path).description
    case .notRegularFile: "\(path) is not a file"
    case .invalidText(let fault): Self.malformed(path, why: fault.sentence).description
    case .malformed, .invalidCode, .noCode, .codeAsArgument:
      "\(path) does not contain private keys; \(KeyFile.form)"
    case .system(_, let code): "\(path): \(String(cString: strerror(code)))"
    }
  }
}
