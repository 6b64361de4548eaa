// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@Suite(
  "Answers on which programs that mirror a tree rely", .needsMake, .needs("curl"), .serialized,
  .timeLimit(.minutes(10)), .timed)
struct MirroringTests {
  private let node: NodeUnderTest
  private let shell: Shell

  init() async throws {
    self.node = try await NodeUnderTest.initialized()
    self.shell = Shell(directory: self.node.scratch.path, profile: "\(self.node.directory)/profile")
  }

  /// Runs a script while the node and the web server run. `dav` prints a status, and stores the body in `answer`.
  private func served(_ lines: String, as profile: String = "node/profile") async throws {
    let process = try await self.node.start()
    let page = try await ServedPage.start("\(self.node.scratch.path)/\(profile)")
    let dav = page.addresses.webDAV
    try await self.shell.succeed(
      """
      page=\(page.addresses.origin)
      curl -sL -c jar -o /dev/null '\(page.addresses.url)'
      dav() { curl -s -o answer -w '%{http_code}' -u '\(dav.user):\(dav.password)' "${@:2}" "\(dav.url)$1"; }
      list() { dav "$1" -X PROPFIND -H 'Depth: 1'; }
      fails() { if "$@" > printed 2> said; then return 1; fi; }
      \(lines)
      """)
    try await page.end()
    try await process.stop()
  }

  @Test("listings and archives fail at damaged files, and name closed ones")
  func unreadable() async throws {
    try await self.served(
      """
      btrpc user add /bob --create-profile bob
      btrpc mkdir -p /docs/inner /links /fine /closed
      for file in docs/thesis docs/letter closed/secret; do echo x | btrpc put - /$file; done
      btrpc chmod 744 /closed
      btrpc trash keep /docs/inner 1d
      echo x | btrpc put - /docs/inner/draft
      btrpc rm /docs/inner/draft
      btrpc ln -s /docs/thesis /links/damaged
      btrpc ln -s /nowhere /fine/dangling
      btrpc ln -s /closed/secret /fine/forbidden
      btrpc --json ls /docs > listed
      """)
    try await self.shell.succeed(
      """
      python3 - <<'END'
      import json, sqlite3
      index = sqlite3.connect("node/generation-1/index.sqlite")
      for inode in [int(file["id"][2:]) for file in json.load(open("listed")) if file["name"] != "letter"]:
          record = bytearray(index.execute("select bytes from records where inode = ?", (inode,)).fetchone()[0])
          record[len(record) // 2] ^= 1
          index.execute("update records set bytes = ? where inode = ?", (bytes(record), inode))
      index.commit()
      index.close()
      END
      """)
    try await self.served(
      """
      test "$(list docs/) $(list links/) $(list fine/)" = '500 500 207'
      test "$(grep -oE 'forbidden|dangling' answer)" = forbidden
      test "$(list closed/)" = 207
      grep -q secret answer
      btrpc --profile bob --json ls /closed > printed
      grep -q isWithheld printed
      for command in 'ls -l' tree 'trash list'; do
        fails btrpc $command /docs
        grep -q /docs/inner said
      done
      fails curl -s -b jar -o docs.tar "$page/archive?place=/docs/"
      fails curl -s -b jar -o docs.zip "$page/download?place=/docs/"
      grep -aq thesis docs.zip
      fails python3 -m zipfile -l docs.zip
      fails tar xf docs.tar
      test -s docs/letter
      grep -q thesis 'NOT IN THIS ARCHIVE.txt'
      """, as: "bob")
  }

  @Test("tokens and tags differ after each restore of the same backup")
  func restores() async throws {
    try await self.served("echo milk | btrpc put - /list; btrpc cluster backup saved")
    for data in ["YQ==", "Yg=="] {
      try await self.shell.succeed("rm -r node/generation-1; btnode restore --dir node --backup saved")
      try await self.served(
        #"""
        btrpc rpc blocktree.v1.FilesystemService/Write \
          '{"header": {"path": "/list", "write_mode": "WRITE_MODE_APPEND"}, "data": "\#(data)"}'
        btrpc --json stat /list >> described
        if [ -e tag ]; then
          test "$(grep '"version"' described | sort -u | wc -l) $(grep contentToken described | sort -u | wc -l)" = '1 2'
          test "$(dav list -H "If-None-Match: $(cat tag)") $(dav list -r 1- -H "If-Range: $(cat tag)")" = '200 200'
          test "$(dav list -T tag -H "If-Match: $(cat tag)") $(dav list -X DELETE -H "If-Match: $(cat tag)")" = '412 412'
        fi
        dav list --etag-save tag
        test "$(dav list -H "If-None-Match: $(cat tag)")" = 304
        """#)
    }
  }
}
