// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Tests `btrpc web --listen` and `btrpc login` with a real node. The parts of the script share one domain.
@Suite("btrpc web --listen", .needsMake, .needs("curl", "litmus", "openssl"), .timeLimit(.minutes(15)), .timed)
struct WebLoginTests {
  @Test("people log in over HTTPS, have their own rights, and can be locked out")
  func logins() async throws {
    let scratch = try Scratch()
    let parts = [
      Self.start, Self.sessions, Self.newPeople, Self.renewal, Self.view, Self.restart, Self.webDAV, Self.limits,
      Self.certificates,
      Self.proxy, Self.removal,
    ]
    try await Shell(directory: scratch.path, profile: "\(scratch.path)/node/profile")
      .succeed((["host=\(NodeUnderTest.newHost())"] + parts).joined(separator: "\n"))
  }

  private static let start: String = #"""
    export BLOCKTREE_LOGINS=$PWD/logins
    eventually() { for _ in $(seq 1200); do if "$@"; then return; fi; sleep 0.05; done; return 1; }
    field() { sed -n "s/.*\"$1\" *: \"\(.*\)\".*/\1/p" | sed -n "${2:-1}p"; }
    serve() {
      rm -f served; btrpc --json --profile none web --listen $host:0 "$@" > served 2> log & server=$!
      eventually test -s served; address=$(field listen < served); url=https://$address
    }
    stop() { kill $server; wait $server; }
    trusted=logins/self-signed.pem
    is() { test "$(curl -s --cacert $trusted -o body -D head -w '%{http_code}' "${@:2}")" = $1; }
    btnode init --root-key-to root-key.pem --public --trash-days 0 --dir node --listen $host:7001
    btnode run --dir node > ready &
    eventually grep -q ^ready ready
    for name in ann bob; do btrpc user add /$name --create-profile $name; done
    btrpc mkdir /team; btrpc share add /team /ann /bob
    btrpc mkdir /own; btrpc share add /own /ann
    serve
    (! btrpc login add /ann /misspelt)
    btrpc --json login add /ann /bob > added
    ann=$(field password 1 < added) bob=$(field password 2 < added)
    (! btrpc login add /ann)
    (! grep -rF $ann logins)
    find logins -name 'authority*' | diff /dev/null -
    """#

  private static let sessions: String = #"""
    is 303 $url/; is 403 $url/files/own/
    is 403 -d "name=bob&password=$ann" $url/login
    is 403 -d "name=ann&password=$ann" -H 'Origin: https://other.example' $url/login
    is 303 -d "name=Ann&password=$ann" -c jar $url/login
    grep -q 'Secure; HttpOnly; SameSite' head
    echo '<script>alert(1)</script>' > page
    is 403 -b jar -T page $url/files/own/a.html
    is 403 -b jar -T page -H 'Origin: null' $url/files/own/a.html
    for name in a.html a.svg; do
      is 201 -b jar -T page -H "Origin: $url" $url/files/own/$name
      is 200 -b jar $url/raw/own/$name; grep -q sandbox head; grep -q attachment head
      is 200 -u ann:$ann $url/dav/own/$name; grep -q sandbox head
    done
    test "$(btrpc --json stat /own/a.svg | field owner)" = /ann
    is 403 -u bob:$bob $url/dav/own/a.svg
    is 401 -b jar $url/dav/own/a.svg
    is 404 -b jar $url/people; is 404 -b jar $url/domain
    is 303 -b jar -X POST -H "Origin: $url" $url/logout
    is 403 -b jar $url/raw/own/a.svg
    """#

  private static let newPeople: String = #"""
    answer() { echo $1 | script -qec "btrpc login add $2" /dev/null; }
    (! answer n /dan); (! btrpc stat /dan)
    answer y /dan
    test "$(btrpc --json stat /dan-private | field owner)" = /dan
    btrpc mkdir -m 0700 /eve-private
    (! btrpc login add /carol /eve --create); (! btrpc stat /carol)
    # Interrupted before the password was shown, and before the folder got its owner.
    (! btrpc login add /carol --create > /dev/full)
    btrpc chown "$(btrpc --json stat / | field owner)" /carol-private
    carol=$(btrpc --json login add /carol --create | field password)
    (! btrpc login add /carol --create)
    is 201 -u carol:$carol -T page $url/dav/carol-private/a
    is 403 -u ann:$ann $url/dav/carol-private/a
    btrpc login remove /dan; btrpc user remove /dan
    (! btrpc login add /dan --create); (! btrpc stat /dan)
    """#

  private static let renewal: String = #"""
    btrpc user add /dora --days 2 --create-profile dora
    dora=$(btrpc --json login add /dora | field password)
    btrpc login renew /dora > said
    grep '^renewed /dora until' said; grep '^/dora@web still ends on' said
    fails_with 'lacks these logins: web' btrpc login renew /dora --logins elsewhere
    is 207 -u dora:$dora -X PROPFIND -H 'Depth: 0' $url/dav/
    btrpc login remove /dora; btrpc user remove /dora
    """#

  private static let view: String = #"""
    plain() { is "$@"; (! grep -a 'btrpc\|profile\|credential\|@web' body); }
    is 303 -d "name=carol&password=$carol" -c jar $url/login
    plain 200 -b jar $url/; grep -q /files/carol-private/ body
    plain 200 -b jar $url/files/; grep -q /files/team/ body
    plain 207 -u carol:$carol -X PROPFIND -H 'Depth: 1' $url/dav/; grep -q /dav/team/ body
    plain 403 -b jar $url/files/own/
    plain 200 -b jar "$url/files/?removed"; grep -q 'nothing that you can restore' body
    plain 403 -b jar "$url/files/own/?removed"; grep -q 'permission denied' body
    plain 403 -u carol:$carol $url/dav/own/a.svg
    plain 403 -b jar -H "Origin: $url" -T page $url/files/own/b
    plain 200 -b jar -H "Origin: $url" -d place=/carol-private/ $url/do/remove
    """#

  private static let restart: String = #"""
    is 303 -d "name=carol&password=$carol" -c left $url/login
    is 303 -b left -X POST -H "Origin: $url" $url/logout
    link=$(echo sesame | btrpc --profile ann share link /own/a.html --password-stdin); link=${link#$url}
    is 303 -d password=sesame -c visitor $url$link
    stop; serve
    is 201 -b jar -H "Origin: $url" -T page $url/files/carol-private/b
    is 403 -b left $url/raw/carol-private/b
    is 200 -b visitor $url$link; is 401 $url$link
    btrpc login add /carol --replace
    is 403 -b jar $url/raw/carol-private/b
    btrpc login remove /carol
    """#

  private static let webDAV: String = #"""
    HTDOCS=/usr/share/litmus/htdocs litmus --keep-going $url/dav/team/ ann $ann > litmus 2>&1
    (! grep 'FAIL\|WARNING' litmus)
    test "$(grep -c ' 0 failed' litmus)" = 5
    lock='<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
    file=$url/dav/team/locked
    is 201 -u bob:$bob -X LOCK -d "$lock" $file
    token=$(tr -d '\r' < head | sed -n 's/^lock-token: //Ip')
    is 423 -u ann:$ann -T page -H "If: ($token)" $file
    is 409 -u ann:$ann -X UNLOCK -H "Lock-Token: $token" $file
    btrpc share add /team /bob --read-only
    is 204 -u ann:$ann -T page $file
    is 403 -u bob:$bob -X LOCK -d "$lock" $file
    """#

  private static let limits: String = #"""
    eventually is 429 --interface 127.0.0.2 -u ann:wrong $file
    is 200 --interface 127.0.0.2 -u ann:$ann $file
    is 401 --interface 127.0.0.2 -u bob:wrong $file
    is 401 -u ann:wrong $file
    (
      set +x
      for _ in $(seq 700); do exec {idle}<> /dev/tcp/${address/://}; done
      is 200 --max-time 60 -u ann:$ann $file
    )
    stop
    """#

  private static let certificates: String = #"""
    cp $trusted chain; cp logins/self-signed-key.pem key
    serve --certificate chain --key key
    openssl x509 -in chain -noout -fingerprint -sha256 | grep "=$(field fingerprint < served)$"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=new -addext subjectAltName=IP:$host \
      -out chain -keyout new-key
    eventually grep -q 'keeping the former certificate.*not the key' log
    is 200 $url/login
    mv new-key key; trusted=chain
    eventually is 200 $url/login
    stop
    """#

  private static let proxy: String = #"""
    serve --behind-proxy --url https://files.example
    url=http://$address
    is 403 -H 'X-Forwarded-Proto: http' $url/login
    is 303 -H 'Origin: https://files.example' -d "name=bob&password=$bob" $url/login
    cookie=$(sed -n 's/^set-cookie: \([^;]*\).*/\1/Ip' head)
    is 201 -u ann:$ann -X COPY -H 'Destination: https://files.example/dav/team/copy' $url/dav/team/locked
    """#

  private static let removal: String = #"""
    file=$url/dav/team/copy
    new=$(btrpc --json login add /ann --replace | field password)
    is 401 -u ann:$ann $file; is 200 -u ann:$new $file
    btrpc login remove /ann
    is 401 -u ann:$new $file
    (! btrpc stat /ann@web)
    is 200 -b $cookie $url/raw/team/copy
    btrpc user remove /bob
    eventually is 401 -u bob:$bob $file
    is 303 -b $cookie $url/
    btrpc login list | grep '^/bob .*removed'
    btrpc login remove /bob
    ls logins/logins | diff /dev/null -
    stop
    """#
}
