# Run by bash in a mount namespace of its own: `enter.sh FOLDER PROGRAM [ARGUMENT …]` starts a
# program on a system that has what a Mac has, and lacks what it lacks.
set -e
place=$1
shift
mkdir "$place/bin" "$place/proc" "$place/private"

# The tools of a Mac know no long options.
tools="basename cat chmod cp cut date dirname env find head ln ls mkdir mktemp mv readlink rm rmdir
sed sleep sort stat tail tee touch tr uname wc xargs"
for tool in $tools; do
  cat >"$place/bin/$tool" <<TOOL
#!/bin/bash
for word; do
  case \$word in
    --) break ;;
    --*) echo "$tool: illegal option -- -" >&2; exit 64 ;;
  esac
done
exec $(type -P "$tool") "\$@"
TOOL
done
# Without /proc that of Linux tells nothing.
cat >"$place/bin/ps" <<PS
#!/bin/bash
[ "\$1 \$2 \$3" = "-o stat= -p" ] || { echo "ps: illegal option" >&2; exit 64; }
while read -r name value _; do
  [ "\$name" != State: ] || echo "\$value"
done 2>/dev/null <"$place/proc/\$4/status"
PS
chmod +x "$place"/bin/*
for tool in awk bash echo false git grep kill node perl printf pwd sh test true yes; do
  ln -s "$(type -P $tool)" "$place/bin/$tool"
done

mount --bind "$(type -P bash)" "$(readlink -f /bin/sh)"
mount --bind /proc "$place/proc"
mount -t tmpfs none /proc
# /tmp is a link there.
ln -s private "$place/tmp"
export PATH=$place/bin TMPDIR=$place/tmp
exec "$@"
