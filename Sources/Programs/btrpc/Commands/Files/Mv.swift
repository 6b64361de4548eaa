// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import ArgumentParser
internal import BlocktreeClient

/// `btrpc mv`
struct Mv: ClientCommand {
  static let configuration = CommandConfiguration(
    commandName: "mv",
    abstract: "Move and rename files and directories.",
    discussion: """
      EXAMPLES:
        btrpc mv /home/ann/draft.txt /home/ann/final.txt
        btrpc mv /inbox/1 /inbox/2 /archive

      Within a cluster, a move is an atomic rename. Between clusters, the files are copied: public links end, and \
      previous versions stay behind.

      See docs/files-reference.md#copies-and-moves-within-the-domain.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(name: .shortAndLong, help: "Fail if a file would be replaced.")
  var noClobber = false

  @Flag(
    name: [.customShort("v"), .customLong("verbose")],
    help: "Print files that are copied and removed because they cannot be renamed.")
  var printsCopiedFiles = false

  @Flag(
    name: .customLong("accept-readers"),
    help: "Allow this even if the keys of the new directory give more users access to the file.")
  var acceptsMoreReaders = false

  @Argument(
    help: "The files to move, followed by a new path or a directory to move them into.",
    completion: RemotePath.completion,
    transform: RemotePath.parse)
  var paths: [RemotePath]

  func validate() throws {
    guard self.paths.count >= 2 else { throw ValidationError("Name what to move, and where.") }
  }

  func run(_ client: Client) async throws {
    guard let destination = self.paths.last else { return }
    let sources = self.paths.dropLast()
    let intoDirectory = try await client.isDirectory(destination, required: sources.count > 1)
    var array = JSONArrayWriter()
    // Compare bytes: names that look equal may differ.
    var written: Set<[UInt8]> = []
    // A directory that may have received other users' files.
    var receiver: RemotePath?
    try await self.forEach(Array(sources)) { source in
      guard let name = source.name else { throw CommandFailure("the root cannot be moved") }
      let path = intoDirectory ? destination.appending(name) : destination
      guard !written.contains(Array(path.pathInDomain.utf8)) else {
        throw CommandFailure(about: source, "this was not moved, as it would overwrite \(path), which was just written")
      }
      let (info, isCopy) = try await withErrorPath(source.text, label: "\(source) to \(path)") {
        do {
          return try await CrossClusterMove(client: client, replaces: !self.noClobber, note: CommandOutput.printNote)
            .run(source, to: path, acceptsReaders: self.acceptsMoreReaders)
        } catch let error as BlocktreeError where error.reason == .notFound {
          guard let parent = path.parent, (try? await client.isDirectory(parent, required: false)) == false else {
            throw error
          }
          throw PathFailure(path: path.text, error: error, concernsNewPath: true)
        }
      }
      if isCopy, self.printsCopiedFiles { CommandOutput.printNote("copied \(source) to \(path), and removed it") }
      if info.share?.isAutomatic == true {
        for warning in await AccessAdvice(client).afterMovingAutomaticShare(to: path.text) {
          CommandOutput.printNote(warning.description, about: path.text)
        }
      } else if source.parent != path.parent, info.type == .directory || info.owner != client.profile.person {
        receiver = path.parent
      }
      written.insert(Array(path.pathInDomain.utf8))
      if self.options.json { try array.append(FileJSON(path: path.text, info: info)) }
    }
    if let receiver, let warning = await AccessAdvice(client).pendingHandover(at: receiver.text) {
      CommandOutput.printNote(warning.description, about: receiver.text)
    }
    if self.options.json { try array.finish() }
  }
}

extension Client {
  /// Whether the destination is an existing directory. Files are then copied or moved into it.
  ///
  /// - Parameter required: whether to throw if it is not.
  func isDirectory(_ path: RemotePath, required: Bool) async throws -> Bool {
    do {
      if try await self.stat(path.text).type == .directory { return true }
    } catch let error as BlocktreeError where error.reason == .notFound && !required && !path.endsWithSlash {
      return false
    } catch let error as BlocktreeError where error.reason == .permissionDenied && !required && !path.endsWithSlash {
      // A caller without permission to see a file may still be permitted to write it.
      return false
    } catch {
      throw PathFailure(path: path.text, error: error)
    }
    if required || path.endsWithSlash { throw CommandFailure(about: path, "this is not a directory") }
    return false
  }
}
