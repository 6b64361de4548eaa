#!/bin/bash
# Uses the package as the owner of a machine does, and checks the results. `scripts/test-package` has systemd run this
# in a container, with the package and a later version of it in /packages.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 HOME=/root
profile=$HOME/.config/blocktree
data=/var/lib/blocktree

step() { printf '\n== %s\n' "$*"; }
apt() { apt-get --yes -qq --option Dpkg::Use-Pty=0 "$@"; }
install() { apt --no-install-recommends install "$@"; }
# eventually COMMAND...: repeats a command until it succeeds, for about a minute.
eventually() {
  for _ in $(seq 120); do if "$@"; then return; fi; sleep 0.5; done
  echo "This never came true: $*"
  return 1
}
main_pid() { systemctl show --property MainPID --value "btnode@$1"; }
serves() { [ "$(btrpc --profile "$profile" cat /plan.txt 2> /dev/null)" = "Meet at noon." ]; }

step 'The package is installed, and starts nothing'
install /packages/first.deb
dpkg --verify blocktree
units=$(systemctl list-units --plain --no-legend 'btnode@*' 'btrpc-web*')
[ -z "$units" ]
getent passwd _blocktree
btnode --version

step 'A first domain, as the manual has it'
btnode init --dir $data/home --listen 127.0.0.1:7777 --root-key-to /root/home.pem
mkdir -p "${profile%/*}"
mv $data/home/profile "$profile"
systemctl enable --now btnode@home
systemctl is-active btnode@home
# systemd reports the service as started only when it is ready.
echo "Meet at noon." | btrpc put - /plan.txt
serves
systemctl status --no-pager btnode@home
# A container may not allow the thread priorities that Swift asks for.
if journalctl --unit btnode@home | grep -v 'thread priority' | grep -i 'fail'; then exit 1; fi
systemctl show --property StatusText btnode@home | grep 'serving /node1 at 127.0.0.1:7777'
[ "$(stat --format %U:%a $data/home)" = _blocktree:700 ]
[ "$(stat --format %U "/proc/$(main_pid home)")" = _blocktree ]
eventually sh -c 'journalctl --unit btnode@home --priority info --output json | grep --quiet "\"PRIORITY\":\"6\".*serving"'

step 'It is confined'
systemd-analyze security --no-pager --threshold=20 btnode@home | grep Overall
# Without the boot id, the doctor cannot tell that backups are on the node's disk.
grep . "/proc/$(main_pid home)/root/proc/sys/kernel/random/boot_id"
btnode init --dir $data/other --listen 127.0.0.1:443 --root-key-to /root/other.pem > /dev/null
mkdir /etc/systemd/system/btnode@other.service.d
cat > /etc/systemd/system/btnode@other.service.d/override.conf << END
[Service]
AmbientCapabilities=CAP_NET_BIND_SERVICE
CapabilityBoundingSet=CAP_NET_BIND_SERVICE
PrivateUsers=no
END
systemctl daemon-reload
systemctl start btnode@other
[ "$(ls "/proc/$(main_pid other)/root$data")" = other ]
systemctl stop btnode@other
[ "$(systemctl show --property Result --value btnode@other)" = success ]
runuser -u _blocktree -- btnode renew --dir $data/other --profile $data/other/profile
if systemctl start btnode@misspelt; then exit 1; fi
[ ! -e $data/misspelt ]

step 'Backups are made by a timer'
btrpc backup schedule /root/backups --keep-daily 7
[ "$(loginctl show-user root --property Linger --value)" = yes ]
export XDG_RUNTIME_DIR=/run/user/0
systemctl --user is-enabled btrpc-backup.timer
systemctl --user is-active btrpc-backup.timer
systemd-analyze verify --user --man=no btrpc-backup.timer btrpc-backup.service
systemd-analyze verify --user --man=no /usr/lib/systemd/user/btrpc-backup.{timer,service}
systemctl --user start btrpc-backup.service
btrpc backup list /root/backups | grep /node1
btrpc doctor
systemctl --user disable --now btrpc-backup.timer

step 'It starts again when it was killed'
former=$(main_pid home)
kill -KILL "$former"
eventually serves
[ "$(main_pid home)" != "$former" ]

step 'mount(8) knows the type'
if [ -e /dev/fuse ]; then
  mount -t blocktree -o profile=$profile / /mnt
  [ "$(cat /mnt/plan.txt)" = "Meet at noon." ]
  umount /mnt
else
  echo 'There is no /dev/fuse here: not tried.'
fi

step 'An upgrade has it go on with the new program'
former=$(main_pid home)
install /packages/second.deb
systemctl is-active btnode@home
[ "$(main_pid home)" != "$former" ]
serves
if systemctl is-active btnode@other; then exit 1; fi

step 'Removed, it leaves settings and data'
apt remove blocktree
if systemctl is-active btnode@home; then exit 1; fi
[ ! -e /usr/bin/btnode ]
[ -e $data/home/key.pem ]
install /packages/second.deb
systemctl is-enabled btnode@home
systemctl start btnode@home
serves

step 'Purged, it leaves data alone'
apt purge blocktree
[ -e $data/home/key.pem ]
[ -z "$(ls /etc/systemd/system/multi-user.target.wants | grep btnode || true)" ]
getent passwd _blocktree
install /packages/first.deb
systemctl start btnode@home
serves
systemctl stop btnode@home

step 'One command sets a domain up that starts with the machine, and one more has another node join it'
rm -r "$profile"
if btnode setup --new --listen 127.0.0.1:7777 < /dev/null; then exit 1; fi
btnode setup --new --listen 127.0.0.1:7777 --root-key-to /root/root-key.pem
[ ! -e $data/node1/root-key.pem ]
systemctl is-active btnode@node1
systemctl is-enabled btnode@node1
btrpc mkdir /site
btrpc node invite /site/nas1 > /tmp/code &
eventually test -s /tmp/code
btnode setup --code "$(head -1 /tmp/code)" --listen 127.0.0.1:7778
wait $!
systemctl is-active btnode@nas1

step 'When all is lost, a backup and the root key make the node again, for whoever has called sudo'
btrpc mkdir /kept
btrpc user add /eve --create-profile /root/eve
btrpc share add /kept /eve
btrpc backup create /root/saved
systemctl disable --now btnode@nas1 btnode@node1
useradd --create-home ann
cp /root/root-key.pem /home/ann
chown ann /home/ann/root-key.pem
rm -r $data/node1 $data/nas1
SUDO_USER=ann btnode restore --dir $data/again --from /root/saved --root-key /home/ann/root-key.pem
systemctl enable --now btnode@again
runuser -u ann -- env HOME=/home/ann btrpc ls / | grep kept

step 'The web server runs as its own user, and takes logins from sudo'
web=/var/lib/blocktree-web
rm -r "$profile"
mkdir /etc/systemd/system/btrpc-web.service.d
printf '[Service]\nEnvironment="OPTIONS=--listen 127.0.0.1:8443"\n' > /etc/systemd/system/btrpc-web.service.d/port.conf
password=$(SUDO_USER=ann btrpc login add /bob --create | awk '$1 == "/bob" { print $3 }')
runuser -u ann -- env HOME=/home/ann btrpc share add /kept /bob
uploads() {
  curl --silent --fail --cacert $web/self-signed.pem --user "bob:$password" --upload-file /etc/debian_version \
    https://127.0.0.1:8443/dav/kept/
}
systemctl enable --now btrpc-web
eventually uploads
foreign=$(find $web -not -user _blocktree-web)
[ -z "$foreign" ]
systemd-analyze security --no-pager --threshold=20 btrpc-web | grep Overall
runuser -u ann -- cat $web/url
if runuser -u ann -- ls $web/logins; then exit 1; fi

step 'The web server makes thumbnails, in a child that reaches neither its files nor the network'
dpkg-query --show --showformat '${Recommends}\n' blocktree | grep libvips-tools
site=https://127.0.0.1:8443
browse() { curl --silent --show-error --fail --cacert $web/self-signed.pem -b /tmp/jar -c /tmp/jar "$@"; }
logged() { journalctl --no-pager --output cat --identifier btrpc --identifier reach | grep "$1"; }
browse --header "Origin: $site" --data name=bob --data-urlencode "password=$password" $site/login
# The browser stays logged in.
systemctl restart btrpc-web
eventually uploads
for name in photo.{jpg,png,webp,heic}; do
  vips black /tmp/$name 400 300 --bands 3
  browse --user "bob:$password" --upload-file /tmp/$name $site/dav/kept/
  browse --output /tmp/thumbnail "$site/raw/kept/$name?thumbnail" || { logged .; exit 1; }
  vipsheader /tmp/thumbnail | grep 256x256
done
# The unit runs `reach` once by itself, and the server runs it in place of libvips.
runuser -u _blocktree-web -- touch $web/reach
systemd-run --unit reach --socket-property ListenStream=127.0.0.1:8444 sleep 600
cp /packages/reach /usr/local/bin/vips
dropin=/etc/systemd/system/btrpc-web.service.d/test.conf
printf '[Service]\nExecStartPre=-/packages/reach\n' > $dropin
systemctl daemon-reload
systemctl restart btrpc-web
eventually logged '^reads=1 connects=1'
eventually logged 'no thumbnails.*reads=0 connects=0'
systemctl stop reach.socket reach.service
rm /usr/local/bin/vips $web/reach

step 'Without Landlock, the web server makes no thumbnails, and says why'
printf '[Service]\nSystemCallFilter=~landlock_create_ruleset\n' > $dropin
systemctl daemon-reload
systemctl restart btrpc-web
eventually logged 'no thumbnails.*Landlock'
eventually uploads
if browse --output /tmp/thumbnail "$site/raw/kept/photo.jpg?thumbnail"; then exit 1; fi

step 'A removed login ends at once'
SUDO_USER=ann btrpc login remove /bob
if uploads; then exit 1; fi
rm -r /etc/systemd/system/btrpc-web.service.d
systemctl disable --now btnode@again
rm -r $data/again
userdel --remove ann

step 'Purged without data, it leaves nothing'
rm -r ${data:?}/home $data/other /etc/systemd/system/btnode@other.service.d
apt purge blocktree
[ ! -e $data ]
if systemctl is-active btrpc-web; then exit 1; fi
[ -z "$(find / -xdev -name '*blocktree*' -not -path '/root/*' -not -path '/packages/*' -not -path '/proc/*' \
  -not -path '/tmp/*' -not -path '/var/log/*')" ]
step 'All is well'
