// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Tests the page and WebDAV with a real node: over HTTP, in a browser, and with common file managers.
@Suite("btrpc web", .needsMake, .needs("curl"), .serialized, .scene(withShare: true), .timeLimit(.minutes(15)), .timed)
struct WebCommandTests {
  private let scene: Scene
  private let scratch: Scratch
  private let profile: String
  private let bash: Shell

  init() throws {
    self.scene = try Scene.current
    self.scratch = try Scratch()
    self.profile = "\(self.scene.directory)/node/profile"
    self.bash = Shell(directory: self.scratch.path, profile: self.profile)
  }

  /// Runs a script in which each command must succeed. `$page` is the address of the page. `get` runs curl with the
  /// cookie, as the page itself sends it, and `status` prints the status of such a request.
  @discardableResult
  private func served(in top: Workplace = .root, _ lines: String, options: [String] = []) async throws -> String {
    let page = try await ServedPage.start(top.profile, options)
    let (addresses, dav) = (page.addresses, page.addresses.webDAV)
    let output = try await top.shell(self.scratch).succeed(
      """
      page=\(addresses.origin) port=\(addresses.port) first='\(addresses.url)'
      dav='\(dav.url.dropLast())\(top)/' user='\(dav.user)' password='\(dav.password)'
      get() { curl --silent --show-error --fail-with-body --cookie jar --header "Origin: ${origin:-$page}" "$@"; }
      status() { get --output /dev/null --write-out '%{http_code}' "$@" || true; }
      test "$(curl --silent --cookie-jar jar --location --output /dev/null --write-out '%{http_code}' "$first")" = 200
      \(lines)
      """)
    try await page.end()
    return output
  }

  // MARK: The page

  @Test("the first link opens the page once, and other requests without its cookie are refused")
  func access() async throws {
    try await self.served(
      """
      test "$(curl --silent --output /dev/null --write-out '%{http_code}' "$first")" = 403
      test "$(curl --silent --output /dev/null --write-out '%{http_code}' $page/files/)" = 403
      test "$(status $page/files/)" = 200
      test "$(status --header 'Host: evil.example' $page/files/)" = 403
      test "$(origin=http://evil.example status --data place=/ $page/do/make)" = 403
      get --dump-header headers $page/files/ > page.html
      grep --quiet --ignore-case "^content-security-policy: default-src 'none'; script-src $page/assets/page.js;" headers
      grep --quiet --ignore-case '^x-content-type-options: nosniff' headers
      (! grep --quiet ' style=\\| onclick=\\|<script>' page.html)
      """)
  }

  @Test("WebDAV does not remove, move or overwrite a user, alone or with its folder")
  func credentials() async throws {
    try await self.served(
      """
      btrpc mkdir /staff
      btrpc user add /staff/bob --create-profile bob
      echo text | btrpc put - /staff/note
      refused() {
        curl --silent --user "$user:$password" --write-out '%{http_code}' "$@" > response
        grep '/staff/bob is a user' response
        grep '40[39]$' response
      }
      refused --request DELETE ${dav}staff/bob
      refused --upload-file /etc/passwd ${dav}staff/bob
      refused --request MOVE --header "Destination: ${dav}staff/moved" ${dav}staff/bob
      refused --request MOVE --header "Destination: ${dav}staff/bob" ${dav}staff/note
      curl --silent --user "$user:$password" --request DELETE ${dav}staff/
      test "$(btrpc ls /staff)" = bob
      btrpc --profile bob ls /staff
      btrpc user remove /staff/bob
      btrpc rm -r /staff
      """)
  }

  @Test("uploads are stored, and can be downloaded whole or in part", arguments: Workplace.allCases)
  func contents(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      head -c 5000000 /dev/urandom > large
      test "$(status --upload-file large $page/files\(top)/up%20load)" = 201
      btrpc cat '\(top)/up load' | cmp - large
      get $page/raw\(top)/up%20load | cmp - large
      get --range 1000000-2999999 $page/raw\(top)/up%20load | cmp - <(tail -c +1000001 large | head -c 2000000)
      test "$(status --header 'If-None-Match: *' --upload-file large $page/files\(top)/up%20load)" = 412
      test "$(status $page/raw\(top)/none)" = 404
      # Halves of two versions are no file.
      tag=$(get --head "$page/raw\(top)/up%20load" | tr -d '\\r' | sed -n 's/^etag: //Ip')
      test "$(status --range 5- --header "If-Match: $tag" $page/raw\(top)/up%20load)" = 206
      btrpc put page.html '\(top)/up load' 2> /dev/null || echo new | btrpc put - '\(top)/up load'
      test "$(status --range 5- --header "If-Match: $tag" $page/raw\(top)/up%20load)" = 412
      get $page/files\(top)/none > words || true
      grep --quiet 'the file does not exist' words
      """)
  }

  @Test("the page learns of changes that were made elsewhere", arguments: Workplace.allCases)
  func changes(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      btrpc mkdir \(top)/watched
      position=$(get $page/changes\(top)/watched | cut --delimiter=' ' --fields=2)
      get "$page/changes\(top)/watched?after=$position" > answer &
      echo new | btrpc put - \(top)/watched/file
      wait $!
      grep --quiet '^changed ' answer
      test "$(status "$page/changes\(top)/watched?after=nonsense")" = 400
      test "$(status $page/changes\(top)/none)" = 404
      get $page/files\(top)/watched/ | grep --quiet 'data-changes="/changes\(top)/watched/"'
      """)
  }

  @Test("the page of the domain knows of scheduled backups, as 'btrpc doctor' does")
  func scheduledBackups() async throws {
    try await self.served(
      """
      get $page/domain > domain
      grep --quiet 'lost with its disk' domain
      btrpc backup schedule kept --no-timer --temporary .
      btrpc backup run
      until { get $page/domain > domain; ! grep --quiet 'lost with its disk' domain; }; do sleep 0.2; done
      grep --quiet 'As of' domain
      btrpc backup schedule kept --remove
      """)
  }

  @Test("a file stays as it was when an upload breaks off", arguments: Workplace.allCases)
  func brokenUploads(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      echo before | btrpc put - \(top)/broken
      cookie=$(sed -n 's/^#HttpOnly_127.*\\t\\(blocktree-[0-9]*\\)\\t/\\1=/p' jar)
      try() {
        exec 3<>/dev/tcp/127.0.0.1/$port
        printf "PUT /files\(top)/broken HTTP/1.1\\r\\nHost: 127.0.0.1:$port\\r\\nOrigin: $page\\r\\nCookie: $cookie\\r\\n$1" >&3
        # Nothing more comes from here.
        python3 -c 'import socket; s = socket.socket(fileno=3); s.shutdown(1); s.detach()'
        timeout 60 cat <&3 > answer || true
        exec 3<&- 3>&-
        (! grep --quiet ' 201 ' answer)
        test "$(btrpc cat \(top)/broken)" = before
      }
      try 'Content-Length: 100\\r\\n\\r\\nonly this'
      try 'Transfer-Encoding: chunked\\r\\n\\r\\n9\\r\\nonly this\\r\\n'
      try 'Transfer-Encoding: chunked\\r\\n\\r\\n99\\r\\nonly this'
      """)
  }

  @Test("directories can be downloaded as archives, with names of any bytes", arguments: Workplace.shareInSoak)
  func archives(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      mkdir -p tree/empty "tree/$(printf 'caf\\351')" 'tree/日本語'
      echo x > "tree/$(printf 'caf\\351')/x"
      head -c 300000 /dev/urandom > "tree/日本語/$(printf 'long%.0s' $(seq 50))"
      ln -s ../x tree/empty/link
      chmod 0750 tree/empty
      btrpc put -r tree \(top)/
      get "$page/archive?place=\(top)/tree/" > tree.tar
      mkdir out
      tar -xf tree.tar -C out
      diff -r --no-dereference tree out/tree
      # The group here is another one.
      test "$(stat -c %a out/tree/empty)" = 700

      # As many as somebody may choose on the page.
      mkdir many
      (cd many && seq 2000 | xargs touch)
      btrpc put -r many \(top)/
      seq 2000 | sed 's,^,place=\(top)/many/,' | paste --serial --delimiters='&' > fields
      test "$(get --data @fields $page/archive | tar -t | wc -l)" = 2000
      """)
  }

  @Test(
    "files from an archive are not more open than in the domain, and do not replace each other",
    arguments: Workplace.allCases)
  func archivedModes(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      btrpc mkdir \(top)/team
      btrpc mkdir \(top)/team/open
      btrpc mkdir \(top)/team/other
      btrpc chmod 3777 \(top)/team/open
      for mode in 6755 2750 0640 0604; do
        echo x | btrpc put - \(top)/team/$mode
        btrpc chmod $mode \(top)/team/$mode
      done
      btrpc ln -s /etc '\(top)/team/NOT IN THIS ARCHIVE.txt'
      btrpc ln -s /etc \(top)/team/same
      btrpc mkdir \(top)/team/other/same
      echo x | btrpc put - \(top)/team/other/same/passwd
      mkdir modes tops
      get "$page/archive?place=\(top)/team/" | tar -x --same-permissions -C modes
      cd modes/team
      test "$(stat -c '%a %n' open 0604 0640 2750 6755 | tr '\\n' ' ')" = '1777 open 600 0604 600 0640 700 2750 755 6755 '
      cd ../..
      get "$page/archive?place=\(top)/team/same&place=\(top)/team/other/same/" > tops.tar
      test "$(tar -tf tops.tar | tr '\\n' ' ')" = 'same same (2)/ same (2)/passwd '
      """)
  }

  @Test("the page and WebDAV change nothing with '--read-only'", arguments: Workplace.allCases)
  func readOnly(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      echo x | btrpc put - \(top)/stays
      test "$(status --upload-file jar $page/files\(top)/new)" = 403
      test "$(status --data 'place=\(top)/stays&sure=1' $page/do/remove)" = 403
      test "$(status --user $user:$password -X DELETE ${dav}stays)" = 403
      test "$(btrpc cat \(top)/stays)" = x
      """, options: ["--read-only"])
  }

  @Test("the password for file managers is kept in a file that only its owner can read")
  func password() async throws {
    let file = "\(self.scratch.path)/password"
    let first = try await ServedPage.start(self.profile, ["--password-file", file])
    try await first.end()
    let second = try await ServedPage.start(self.profile, ["--password-file", file])
    try await second.end()
    #expect(first.addresses.webDAV.password == second.addresses.webDAV.password)
    #expect(first.addresses.url != second.addresses.url)
    let end = try await self.bash.run("stat -c %a password; chmod 644 password; btrpc web --password-file password")
    #expect(end.status == 1 && end.output == "600\n" && end.errors.contains("other users can read this file"), "\(end)")
  }

  @Test("a password that cannot be written leaves no file that would stop the next start")
  func unwrittenPassword() async throws {
    let end = try await self.bash.run(
      """
      (trap '' XFSZ; ulimit -f 0; btrpc web --no-browser --password-file unwritten 2>&1 || true) | cat
      test ! -e unwritten
      """)
    #expect(end.status == 0 && end.output.contains("unwritten: write failed"), "\(end)")
  }

  @Test(
    "files, uploads, previews, changes, the domain and its people work in a browser", .needs("browser"),
    arguments: Workplace.shareInSoak)
  func browser(top: Workplace) async throws {
    try await top.shell(self.scratch).succeed(
      """
      mkdir -p 'web/日本語' folder
      echo مرحبا > 'web/日本語/قائمة.txt'
      echo x > 'web/<img src=x onerror=alert(1)>'
      echo x > "web/$(printf 'a\\nb')"
      echo '<script>parent.evil = 1</script>' > web/page.html
      echo 'window.evil = 1' > web/evil.js
      echo '<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"><script>evil = 1</script></svg>' > web/drawing.svg
      btrpc put -r web \(top)/
      """)
    let page = try await ServedPage.start(top.profile)
    let end = try await self.scene.python("page.py", [page.addresses.url, "\(self.scratch.path)/folder", "\(top)/web"])
    #expect(end.status == 0 && end.output == "ok\n", "\(end)")
    try await page.end()
  }

  // MARK: WebDAV

  @Test("the server passes the litmus tests for WebDAV", .needs("litmus"), arguments: Workplace.shareInSoak)
  func litmus(top: Workplace) async throws {
    let output = try await self.served(
      in: top, "HTDOCS=/usr/share/litmus/htdocs litmus --keep-going $dav $user $password 2>&1")
    let failures = output.split(separator: "\n").filter { $0.contains("FAIL") || $0.contains("WARNING") }
    #expect(failures.isEmpty, "\(failures.joined(separator: "\n"))")
  }

  @Test(
    "the server answers HTTP/1.0 clients and requests in UTF-16, and answers HEAD without a body",
    arguments: Workplace.allCases)
  func protocols(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      cookie=$(sed -n 's/^#HttpOnly_127.*\\t\\(blocktree-[0-9]*\\)\\t/\\1=/p' jar)
      echo x | btrpc put - \(top)/listed
      # An archive has no length. What follows HEAD must be the next response.
      python3 - $port "$cookie" <<'SCRIPT'
      import http.client, sys
      connection = http.client.HTTPConnection("127.0.0.1", int(sys.argv[1]), timeout=60)
      for method in ["HEAD", "GET"]:
          connection.request(method, "/archive?place=\(top)/listed", headers={"Cookie": sys.argv[2]})
          response = connection.getresponse()
          assert response.status == 200, response.status
          assert bool(response.read()) == (method == "GET"), method
      SCRIPT
      test "$(get --http1.0 --dump-header head "$page/archive?place=\(top)/listed" | tar -t)" = listed
      grep --quiet '^HTTP/1.0 200' head
      (! grep --quiet --ignore-case '^transfer-encoding' head)

      echo '<propfind xmlns="DAV:"><allprop/><include><quota-used-bytes/></include></propfind>' > wish.xml
      for encoding in UTF-8 UTF-16 UTF-16BE UTF-16LE; do
        iconv --from-code=UTF-8 --to-code=$encoding wish.xml |
          curl --silent --fail --user $user:$password --request PROPFIND --header 'Depth: 0' --data-binary @- $dav > found
        grep --quiet '<D:getetag>' found
        grep --quiet '<D:quota-used-bytes>[0-9]' found
      done
      """)
  }

  @Test("only one of many clients can replace a file that all of them have read", arguments: Workplace.allCases)
  func conditions(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      dav() { curl --silent --output /dev/null --write-out '%{http_code}\\n' --user $user:$password "$@"; }
      tag() { curl --silent --head --user $user:$password ${dav}shared | sed -n 's/^etag: \\(.*\\)\\r/\\1/Ip'; }
      echo before | btrpc put - \(top)/shared
      former=$(tag)
      # What else was changed makes no difference.
      btrpc chmod o= \(top)/shared
      for i in 1 2 3 4 5 6; do
        { head -c 3000000 /dev/zero | tr '\\0' $i; } > by-$i
        dav --upload-file by-$i --header "If-Match: $former" ${dav}shared > status-$i &
        uploads[i]=$!
      done
      for upload in ${uploads[@]}; do wait $upload; done
      test "$(cat status-* | sort | uniq -c | tr -s ' \\n' ' ')" = ' 1 204 5 412 '
      btrpc cat \(top)/shared | cmp - by-$(grep --files-with-matches 204 status-* | cut --delimiter=- --fields=2)
      test "$(btrpc --json stat \(top)/shared | grep --count '"mode" : "0640"')" = 1
      test "$(dav --request DELETE --header "If-Match: $former" ${dav}shared)" = 412
      test "$(dav --upload-file by-1 --header "If-None-Match: W/$(tag)" ${dav}shared)" = 412
      test "$(dav --upload-file by-1 --header "If-Match: $(tag)" --header 'If-None-Match: *' ${dav}shared)" = 412
      test "$(dav --request DELETE --header "If-Match: $(tag)" ${dav}shared)" = 204
      test "$(dav --request DELETE --header "If-Match: $former" ${dav}shared)" = 404
      """)
  }

  @Test(
    "a directory can be copied into one whose name differs only in the encoding of an accent",
    arguments: Workplace.allCases)
  func accents(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      btrpc mkdir "\(top)/$(printf 'Caf\\303\\251')" "\(top)/$(printf 'Cafe\\314\\201')"
      btrpc put - "\(top)/$(printf 'Caf\\303\\251')/file" < /dev/null
      curl --silent --show-error --fail --user $user:$password --request COPY \
        --header "Destination: ${dav}Cafe%CC%81/copy" ${dav}Caf%C3%A9
      test "$(btrpc ls "\(top)/$(printf 'Cafe\\314\\201')/copy")" = file
      """)
  }

  @Test("a file stays closed, and stays shared, however a program saves it")
  func saving() async throws {
    try await self.served(
      """
      dav() { curl --silent --show-error --fail --user $user:$password "$@"; }
      move() { dav --request MOVE --header "Destination: $dav$2" "$dav$1"; }
      copy() { dav --request COPY --header "Destination: $dav$2" "$dav$1"; }
      access() { btrpc --json stat "$1" | grep --extended-regexp '"(mode|group|path|permission)"' | tr -d ' \\n'; }
      btrpc mkdir /savers
      btrpc user add /savers/ann --create-profile ann
      btrpc user add /bob --create-profile bob
      echo old > old
      echo new > new
      for way in put move copy backup removal copy-again lock; do
        btrpc put old /keys
        btrpc chown :/savers /keys
        btrpc chmod 0640 /keys
        btrpc grant /keys /bob
        former=$(access /keys)
        dav --upload-file new ${dav}temporary
        case $way in
        put) dav --upload-file new ${dav}keys ;;
        move) move temporary keys ;;
        copy) copy temporary keys ;;
        backup) move keys keys.bak; move temporary keys ;;
        removal) dav --request DELETE ${dav}keys; dav --upload-file new ${dav}keys ;;
        copy-again) dav --request DELETE ${dav}keys; copy temporary keys ;;
        lock)
          move keys keys.bak
          echo '<lockinfo xmlns="DAV:"><lockscope><shared/></lockscope><locktype><write/></locktype></lockinfo>' |
            dav --request LOCK --header 'Timeout: Second-1' --data-binary @- ${dav}keys > lock.xml
          token=$(grep --only-matching 'urn:uuid:[^<]*' lock.xml | head -1)
          dav --header "If: (<$token>)" --upload-file new ${dav}keys
          dav --request UNLOCK --header "Lock-Token: <$token>" ${dav}keys
          ;;
        esac
        test "$(btrpc cat /keys)" = new
        test "$(access /keys)" = "$former" || { echo "$way: $(access /keys), and not $former" >&2; exit 1; }
        for other in temporary keys.bak keys; do btrpc rm /$other 2> /dev/null || true; done
      done
      # The temporary file is closed as well, before it has its name.
      btrpc put old /keys
      btrpc chmod 0600 /keys
      dav --upload-file new ${dav}keys.tmp
      btrpc --json stat /keys.tmp | grep --quiet '"mode" : "0600"'
      move keys.tmp keys
      btrpc --json stat /keys | grep --quiet '"mode" : "0600"'
      # So is a directory that replaces a closed one.
      btrpc mkdir /open-tree /closed-tree
      btrpc chmod 0700 /closed-tree
      copy open-tree closed-tree
      btrpc --json stat /closed-tree | grep --quiet '"mode" : "0700"'
      # An upload that fails can be repeated.
      btrpc mkdir /later
      btrpc put old /later/keys
      btrpc chmod 0600 /later/keys
      dav --request DELETE ${dav}later/keys
      btrpc chmod 0500 /later
      (! dav --upload-file new ${dav}later/keys 2> /dev/null)
      btrpc chmod 0700 /later
      dav --upload-file new ${dav}later/keys
      btrpc --json stat /later/keys | grep --quiet '"mode" : "0600"'
      # A directory that replaces nothing, because the trash refuses the old one, keeps its own mode.
      btrpc mkdir /untrashed
      btrpc trash keep /untrashed off
      btrpc mkdir -p /untrashed/old/below /new-tree
      btrpc chmod 0700 /untrashed/old
      btrpc chmod 0755 /new-tree
      (! move new-tree untrashed/old 2> /dev/null)
      btrpc --json stat /new-tree | grep --quiet '"mode" : "0755"'
      # A file that was closed stays so, whatever it replaces.
      btrpc put old /public
      btrpc put new /secret
      btrpc chmod 0600 /secret
      copy secret copy
      move secret public
      copy copy public2
      for file in public copy public2; do btrpc --json stat /$file | grep --quiet '"mode" : "0600"'; done
      btrpc mkdir /closed
      btrpc chown :/savers /closed
      btrpc chmod 0750 /closed
      dav --request COPY --header 'Depth: 0' --header "Destination: ${dav}shallow" ${dav}closed
      test "$(access /shallow)" = "$(access /closed | sed s/closed/shallow/)"
      """)
  }

  @Test("removed files go to the trash, and can be restored", arguments: Workplace.allCases)
  func trash(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      finish() { while get $page/files\(top)/kept/ | grep 'Restoring [^<]*<progress' > /dev/null; do sleep 0.1; done; }
      btrpc mkdir \(top)/kept
      btrpc trash keep \(top)/kept 2d
      mkdir -p tree/below
      echo x > tree/below/file
      btrpc put -r tree \(top)/kept
      get --data 'place=\(top)/kept/tree/' $page/do/remove | grep --quiet 'trash for 2 days'
      test "$(status --data 'place=\(top)/kept/tree/&sure=1' $page/do/remove)" = 303
      curl --silent --fail --user $user:$password --upload-file jar ${dav}kept/other
      curl --silent --fail --user $user:$password --request DELETE ${dav}kept/other
      test "$(btrpc ls \(top)/kept)" = ''
      get "$page/files\(top)/kept/?removed" > removed.html
      grep --quiet '<bdi>other</bdi>' removed.html
      place=$(grep --only-matching 'value="\(top)/kept/[^"]*-tree"' removed.html | uniq | cut -d '"' -f 2)
      test "$(status --data-urlencode "place=$place" --data name=back $page/do/bring-back)" = 303
      finish
      test "$(btrpc cat \(top)/kept/back/below/file)" = x
      echo new | btrpc put - \(top)/kept/back/below/file
      get "$page/files\(top)/kept/back/below/file?versions" > versions.html
      place=$(grep --only-matching 'value="\(top)/kept/[^"]*-file"' versions.html | cut --delimiter='"' --fields=2)
      test "$(status --data-urlencode "place=$place" $page/do/restore)" = 303
      finish
      test "$(btrpc cat \(top)/kept/back/below/file)" = x
      btrpc versions \(top)/kept/back/below/file | grep --quiet ' 4 '
      curl --silent --fail --user $user:$password --request DELETE ${dav}kept/back/below/{file,}
      test "$(status --data place=\(top)/kept/back/ $page/do/undo-removal)" = 303
      finish
      test "$(btrpc cat \(top)/kept/back/below/file)" = x
      long=kept/$(printf 'long%.0s' {1..60}).txt
      for header in 'Accept: */*' 'If-Match: *'; do
        echo x | btrpc put - \(top)/$long
        curl --silent --fail --user $user:$password --header "$header" --request DELETE $dav$long
      done
      test "$(btrpc ls \(top)/kept) $(btrpc trash list \(top)/kept | grep --count 'long.txt$')" = 'back 2'
      test "$(status --data 'place=\(top)/kept/&days=7' $page/do/keep)" = 303
      btrpc stat \(top)/kept | grep --quiet 'kept for 7d'
      """)
  }

  @Test("files and directories that are replaced go to the trash under their own names", arguments: Workplace.allCases)
  func replaced(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      dav() { curl --silent --output /dev/null --write-out '%{http_code}\\n' --user $user:$password "$@"; }
      kept() { btrpc --json trash list $1 | grep --count "\\"path\\" : \\"$2\\"" || true; }
      btrpc mkdir \(top)/all
      btrpc trash keep \(top)/all 2d
      mkdir -p tree/below
      echo old > tree/below/file
      for name in a b c d; do btrpc put -r tree \(top)/all/$name; done
      for name in note saved page put moved linked; do echo old | btrpc put - \(top)/all/$name; done

      # A file in the place of a directory, by a copy and by a move; a directory in the place of a directory, and of a file.
      test "$(dav --request COPY --header "Destination: ${dav}all/a" ${dav}all/note)" = 204
      test "$(btrpc cat \(top)/all/a)" = old
      test "$(dav --request MOVE --header "Destination: ${dav}all/b" ${dav}all/note)" = 204
      test "$(dav --request COPY --header "Destination: ${dav}all/c/" ${dav}all/d/)" = 204
      test "$(dav --request MOVE --header "Destination: ${dav}all/saved" ${dav}all/d/)" = 204
      test "$(btrpc cat \(top)/all/saved/below/file)" = old
      for name in a b c saved; do test "$(kept \(top)/all \(top)/all/$name)" = 1; done
      btrpc mv \(top)/all/b \(top)/all/elsewhere
      btrpc trash restore \(top)/all/b
      test "$(btrpc cat \(top)/all/b/below/file)" = old

      # Files.
      echo new | dav --upload-file - ${dav}all/put
      echo new | get --upload-file - $page/files\(top)/all/page
      echo new | btrpc put - \(top)/all/moved
      btrpc mv \(top)/all/elsewhere \(top)/all/linked
      for name in put page moved linked; do test "$(kept \(top)/all \(top)/all/$name)" = 1; done
      btrpc rm \(top)/all/put
      btrpc trash restore \(top)/all/put --to \(top)/all/last
      test "$(btrpc cat \(top)/all/last)" = new

      # Where nothing is said, only directories are kept; and where nothing is to be kept, they are not replaced.
      btrpc put -r tree \(top)/some
      echo new | btrpc put - \(top)/file
      echo newer | btrpc put - \(top)/file
      test "$(dav --request COPY --header "Destination: ${dav}some" ${dav}file)" = 204
      test "$(kept \(top)/ \(top)/file)" = 0
      test "$(kept \(top)/ \(top)/some)" = 1
      btrpc mkdir \(top)/off
      btrpc trash keep \(top)/off off
      btrpc put -r tree \(top)/off/tree
      test "$(dav --request COPY --header "Destination: ${dav}off/tree" ${dav}file)" = 409
      curl --silent --user $user:$password --request COPY --header "Destination: ${dav}off/tree" ${dav}file > refusal
      grep --quiet '^\(top)/off/tree: this was not replaced' refusal
      test "$(btrpc cat \(top)/off/tree/below/file)" = old
      test "$(btrpc ls \(top)/off)" = tree
      """)
  }

  @Test("rclone and cadaver copy trees there and back", .needs("cadaver", "rclone"), arguments: Workplace.allCases)
  func fileManagers(top: Workplace) async throws {
    try await self.served(
      in: top,
      """
      mkdir -p tree/a/b
      head -c 2000000 /dev/urandom > tree/a/large
      echo x > 'tree/a/b/ä & <b> 100%.txt'
      export RCLONE_CONFIG=/dev/null RCLONE_WEBDAV_URL=$dav RCLONE_WEBDAV_USER=$user RCLONE_WEBDAV_VENDOR=owncloud
      export RCLONE_WEBDAV_PASS=$(rclone obscure $password)
      rclone sync tree :webdav:rclone
      btrpc get -r \(top)/rclone copy
      diff -r tree copy
      test "$(stat -c %Y copy/a/large)" = "$(stat -c %Y tree/a/large)"
      rm tree/a/large
      rclone sync tree :webdav:rclone
      rclone check tree :webdav:rclone
      rclone moveto :webdav:rclone/a :webdav:rclone/c
      test "$(btrpc ls \(top)/rclone)" = c

      printf 'machine 127.0.0.1 login %s password %s\\n' $user $password > .netrc
      chmod 600 .netrc
      printf 'mkcol cadaver\\ncd cadaver\\nput jar one\\ncopy one two\\nlock two\\nunlock two\\nget two back\\ndelete one\\nquit\\n' |
        HOME=$PWD cadaver $dav > cadaver.log 2>&1
      cmp jar back || { cat cadaver.log >&2; exit 1; }
      test "$(btrpc ls \(top)/cadaver)" = two
      """)
  }
}
