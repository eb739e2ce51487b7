#!/bin/sh
# Stands in for kairos-init in tests. It accepts the same flags and writes the same files. A test
# compares its flags with crates/dev/tool-flags/tool-flags.yaml.
set -eu
LC_ALL=C
reject() { echo "kairos-init: $*" >&2; exit 1; }
# Accepts words of letters, digits and hyphens, with dots between them.
are_words() { case .$1. in *..*|*[!A-Za-z0-9.-]*) return 1 ;; esac; }
is_version() {
  numbers=${1#v}
  case $numbers in *+*) are_words "${numbers#*+}" || return 1; numbers=${numbers%%+*} ;; esac
  case $numbers in *-*) are_words "${numbers#*-}" || return 1; numbers=${numbers%%-*} ;; esac
  case .$numbers. in
    *..*|*[!0-9.]*|*.0[0-9]*|.*.*.*.*.*|*[0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]*) return 1 ;;
  esac
}
case ${1-} in
  validate|steps-info|version) [ $# -eq 1 ] || reject "$1 takes nothing"; exit 0 ;;
esac
stage=all version='' model=generic level=info
while [ $# -gt 0 ]; do
  flag=${1%%=*}
  case $1 in
    *=*) inline=yes value=${1#*=} ;;
    *) inline='' value='' ;;
  esac
  shift
  case $flag in
    -x|--fips|--skip-check|--dry-run)
      case $value in ''|true|false) continue ;; *) reject "$flag is a switch, not '$value'" ;; esac ;;
    -s|-l|-m|-p|--version|-t|--skip-step|--provider-?*-version|--provider-?*-config) ;;
    *) reject "unknown flag or argument $flag" ;;
  esac
  if [ -z "$inline" ]; then
    [ $# -gt 0 ] || reject "$flag has no value"
    value=$1
    shift
  fi
  case $flag in
    -s) case $value in install|init|all) stage=$value ;; *) reject "stage $value" ;; esac ;;
    -m)
      case $value in
        generic|rpi3|rpi4|nvidia-jetson-agx-orin|nvidia-jetson-orin-nx|nvidia-jetson-thor|nvidia-dgx-spark)
          model=$value ;;
        *) reject "model $value" ;;
      esac ;;
    -l) case $value in ''|-*) reject "$flag has no value" ;; *) level=$value ;; esac ;;
    -t) case $value in true|1) ;; *) reject "-t is true or 1, not '$value'" ;; esac ;;
    --version) is_version "$value" || reject "--version needs a semantic version, not '$value'"; version=$value ;;
    *) case $value in ''|-*) reject "$flag has no value" ;; esac ;;
  esac
done
[ -n "$version" ] || reject "--version is missing"
root=${STAND_IN_ROOT-}
log() { printf '\033[90m2026-12-30T04:00:00Z\033[0m %s [%s] %s\n' "$1" $$ "$2"; }
# Like the real one, it prints the package manager's output only at the level debug, and follows a
# failure with its whole configuration.
if [ "$stage" != init ] && [ -e "$root/stand-in-apt-get" ]; then
  log INF "Processing stage step 'Install base packages'."
  for command in update install; do
    status=0
    output=$(sh "$root/stand-in-apt-get" $command 2>&1) || status=$?
    log INF "Still running stage 'Install base packages'"
    [ "$level" != debug ] || log DBG "Command output: $output"
    [ $status != 0 ] || continue
    log ERR "Error on file stages: $(seq 1000)"
    printf 'Error: 1 error occurred:\n\t* failed to run apt-get %s: exit status %s\n\n' $command $status
    exit 1
  done
fi
mkdir -p "$root/etc" "$root/boot"
case $stage in
  install|all) echo kernel > "$root/boot/vmlinuz" ;;
esac
case $stage in
  init|all)
    echo initrd > "$root/boot/initrd"
    printf 'KAIROS_VERSION="%s"\nKAIROS_MODEL="%s"\n' "$version" "$model" > "$root/etc/kairos-release" ;;
esac
