#!/bin/sh
# Stands in for `kairos-agent run-stage` on a test node, with the messages of yip 1.25. It reads
# only YAML that is laid out like the examples of docs/configuration.md.
set -eu

# Parses the input as yip does. With the header, it swallows the errors in `stages`. Without, it
# reads nothing else but `name`. A key that it does not know is never an error.
parse='
function is_known(line,    count, keys, i) {
    count = split(line, keys, /[^A-Za-z0-9_]+/)
    for (i = 1; i <= count; i++) {
        if (keys[i] ~ /^(environment|sysctl|timesyncd)$/) return 1
        if (keys[i] != "" && keys[i] !~ /^(commands|content|files|hostname|name|path)$/ &&
            keys[i] !~ /^(permissions|runcmd|stages|write_files)$/) return 0
    }
    return 1
}
NR == 1 { has_header = /^#cloud-config/ }
/^[^ #-]/ { section = $1; gsub(/[^a-z_]/, "", section) }
has_header == (section ~ /^(name|stages)$/) || !is_known(section) { next }
/\[\[\]\]/ && is_known($0) || section == "stages" && /permissions: "/ {
    if (!errors++) print "Some errors found but were ignored."
    print "  line " NR ": cannot unmarshal"
}'

# Runs the files and the commands of one stage. write_files and runcmd belong to the stage boot.
run='
function start_step(name) {
    step = name
    print "Processing stage step \047" FILENAME "." (name == "" ? 0 : name) "\047. ( ... )"
}
function after(prefix) { return substr($0, index($0, prefix) + length(prefix)) }
indent && match($0, /^ */) && RLENGTH >= indent { print substr($0, indent + 1) > path; next }
indent { close(path); indent = 0 }
/^[a-z]/ {
    current = /^(runcmd|write_files):/ ? "boot" : ""
    has_stages = /^stages:/
    has_commands = /^runcmd:/
    if (current == stage) start_step("")
}
has_stages && /^  [a-z.]+:$/ { current = substr($1, 1, length($1) - 1) }
current != stage { next }
/^  - name: / { start_step(after("name: ")); has_commands = 0 }
/^ *- path: / { path = $3; system("mkdir -p $(dirname " path ")"); has_commands = 0 }
/^ *content: \|$/ { indent = index($0, "content") + 1 }
/^ *content: ".*"$/ { split($0, parts, "\""); printf "%s", parts[2] > path; close(path) }
/^ *commands:$/ { has_commands = 1 }
has_commands && /^ *- / && system(after("- ")) {
    print "Error on file  on stage " step ": 1 error occurred:"
}'

case $* in
"run-stage "*"--cloud-init-paths /dev/stdin no-such-stage") awk "$parse" ;;
"run-stage initramfs" | "run-stage boot" | "run-stage network")
    # The commands change the machine on which they run.
    grep -q /usr/local/lib/node/init.sh /proc/1/cmdline
    echo "Running stage: $2"
    for config in /oem/91_*.yaml; do
        [ ! -e "$config" ] || awk -v "stage=$2" "$run" "$config" < /dev/null
    done
    ;;
*) exit 1 ;;
esac
