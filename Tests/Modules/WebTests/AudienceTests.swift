// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing
import Trees
import Trust
import Web

@Suite("The texts for a login")
struct AudienceTests {
  @Test("errors advise only the local user to run commands")
  func errors() {
    let path = TreePath.root
    let reasons: [BlocktreeError.Reason] = [
      .notFound, .permissionDenied, .crossGeneration, .redirected, .delegated, .moreReaders, .noSpace, .shareRefused,
      .credentialRefused, .profile,
    ]
    let trash: [TrashError] = [
      .notInTrash(path), .hidden(path, directory: path), .removedWithDirectory(path, directory: path),
      .onlyEarlierRemovals(path), .nothingRemoved(path, hasVersions: true), .nameTaken(path), .parentMissing(path),
      .interrupted(path, cause: BlocktreeError(code: .deadlineExceeded, message: "")),
    ]
    let refusals: [any Error] = reasons.map {
      BlocktreeError(
        code: .failedPrecondition, reason: $0, message: "No; see 'btrpc x'.", metadata: ["trash_bytes": "1"])
    }
    for error in refusals + trash.map({ $0 as any Error }) {
      let texts = [Web.Audience.localUser, .login].map { $0.sentence(for: error, about: "/a", isNew: true) }
      let advises = texts.map { text in ["btrpc", "--", "profile", "credential"].contains { text.contains($0) } }
      #expect(advises == [true, false], "\(texts)")
    }
  }

  @Test("a full quota points to the trash, and a user's quota also to closed folders")
  func quotas() {
    for (key, isForUser) in [("quota_directory", false), ("quota_owner", true)] {
      let error = BlocktreeError(code: .resourceExhausted, reason: .limitReached, message: "", metadata: [key: "/a"])
      let texts: [String] = [Web.Audience.localUser, .login].map { $0.sentence(for: error) }
      #expect(texts[0].contains("btrpc trash") && texts[1].contains("trash on the web page"))
      #expect(!texts[1].contains("btrpc"))
      #expect(texts.map { $0.contains("can no longer open still count; ask") } == [isForUser, isForUser])
    }
  }

  @Test("a refusal in a shared folder has a cause and a remedy")
  func shareRefusals() {
    func text(_ message: String, _ metadata: [String: String] = [:]) -> String {
      Web.Audience.login.sentence(
        for: BlocktreeError(code: .failedPrecondition, reason: .shareRefused, message: message, metadata: metadata))
    }
    #expect(text("It is shared; copy its files.") == "it is shared; copy its files")
    for cause in ["NOT_A_PERSON", "MANAGER", "NOT_SHARED", "GRANT", "OF_A_NEWER_NODE"] {
      let sentence: String = text("No; see 'btrpc x'.", ["cause": cause])
      #expect(sentence.contains("; ") && !sentence.contains("btrpc"), "\(sentence)")
    }
  }

  @Test("facts and file names stay")
  func facts() {
    let (path, error) = ("/a; use 'btrpc ls'", BlocktreeError(code: .notFound, reason: .notFound, message: ""))
    #expect(Web.Audience.login.sentence(for: error, about: path) == "\(path): the file does not exist")
    let notes = [
      Explanation("a link opens /a; with --x", remedy: "run 'btrpc share unlink 1'"),
      Explanation("", remedy: "see --help"),
    ]
    #expect(Web.Audience.login.notes(notes) == ["a link opens /a; with --x"])
    #expect(
      Web.Audience.localUser.notes(notes) == ["a link opens /a; with --x; run 'btrpc share unlink 1'", "see --help"])
    let name = "/b; use --force"
    #expect(Web.Audience.login.sentence(for: CommandFailure("\(name): no", remedy: "use -r")) == "\(name): no")
  }
}
