#!/bin/sh
# Makes a Debian package of a program: deploy/debian/build.sh target/dist/redoubt-server redoubt.deb
# If the second is a folder, the package there is named after its version and machine. A third is a file with further licences.
set -eu

program=$1
package=$(realpath "$2")
here=$(dirname "$(realpath "$0")")
root=$(mktemp --directory)
trap 'rm -rf "$root"' EXIT
chmod 755 "$root"

# Packages of later commits are upgrades.
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$here/../../Cargo.toml" | head -n 1)
version=$version$(TZ=UTC git -C "$here" log -1 --date=format-local:%Y%m%d.%H%M --format=+%cd.%h 2> /dev/null || true)
# What the program needs, by what is in it.
needs=$(LC_ALL=C readelf --wide --file-header --dynamic --version-info "$program")
glibc=$(echo "$needs" | grep -o 'GLIBC_[0-9.]*' | cut -d _ -f 2 | sort --version-sort | tail -n 1)
depends="adduser, init-system-helpers, libc6 (>= $glibc)"
case $needs in *libgcc_s.so.1*) depends="$depends, libgcc-s1" ;; esac
case $needs in
*X86-64*) architecture=amd64 ;;
*AArch64*) architecture=arm64 ;;
*) echo "$program is for an unknown machine" >&2 && exit 1 ;;
esac

install -D --mode 755 "$program" "$root/usr/bin/redoubt-server"
# Programs for other machines come without symbols: this machine's strip does not know them.
[ "$architecture" != "$(dpkg --print-architecture)" ] || strip "$root/usr/bin/redoubt-server"
ln -s redoubt-server "$root/usr/bin/redoubt-check-rdb"
ln -s redoubt-server "$root/usr/bin/redoubt-check-aof"
install -D --mode 640 "$here/redoubt.conf" "$root/etc/redoubt/redoubt.conf"
install -D --mode 644 "$here/../systemd/redoubt.service" "$root/usr/lib/systemd/system/redoubt.service"
install -D --mode 644 "$here/../../LICENSE-MIT" "$root/usr/share/doc/redoubt/copyright"
[ -z "${3-}" ] || install --mode 644 "$3" "$root/usr/share/doc/redoubt/"

mkdir "$root/DEBIAN"
echo /etc/redoubt/redoubt.conf > "$root/DEBIAN/conffiles"
cat > "$root/DEBIAN/control" << END
Package: redoubt
Version: $version
Architecture: $architecture
Maintainer: The Redoubt authors <redoubt@localhost>
Depends: $depends
Section: database
Priority: optional
Description: Redis-compatible server with failover built in
 It reads the files of Redis and serves its clients. Three of them elect a
 primary and lose no acknowledged write. It can be installed beside redis-server.
END
cat > "$root/DEBIAN/postinst" << 'END'
#!/bin/sh
set -e
if [ "$1" = configure ]; then
    getent passwd redoubt > /dev/null || adduser --system --group --home /var/lib/redoubt redoubt
    # Only once. Later the modes are the administrator's, and the service can replace the file by a link.
    if [ -z "$2" ]; then
        chown --no-dereference root:redoubt /etc/redoubt/redoubt.conf /etc/redoubt
        chmod 770 /etc/redoubt
    fi
    if [ -d /run/systemd/system ]; then
        systemctl daemon-reload
        # An upgrade goes on with what ran; a new installation waits for its settings.
        [ -z "$2" ] || deb-systemd-invoke try-restart redoubt.service
    fi
fi
END
cat > "$root/DEBIAN/prerm" << 'END'
#!/bin/sh
set -e
if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
    deb-systemd-invoke stop redoubt.service
    systemctl disable redoubt.service
fi
END
cat > "$root/DEBIAN/postrm" << 'END'
#!/bin/sh
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload
# The data stay, whatever is purged.
END
chmod 755 "$root/DEBIAN/postinst" "$root/DEBIAN/prerm" "$root/DEBIAN/postrm"
# The best compression takes four times as long, for an eighth less.
dpkg-deb --root-owner-group -Zxz -z1 --build "$root" "$package"
