#!/bin/sh
# Answers as `kairos-agent run-stage` does for a stage that does not exist. It knows each key whose
# name lacks "unknown", and reads each value but "wrong-type". Another file of its node is broken.
case "$*" in
"run-stage --strict --cloud-init-paths /dev/stdin no-such-stage") ;;
# Without --strict, the errors also go to a log that every user can read.
"run-stage --cloud-init-paths /dev/stdin no-such-stage") echo "the errors" >> "$0.log" ;;
*) exit 1 ;;
esac
printf '2 errors occurred:\n\t* yaml: line 2: did not find expected key\n'
number=0
while IFS= read -r line || [ -n "$line" ]; do
    number=$((number + 1))
    case "$line" in
    " "* | -*) ;;
    "#cloud-config") has_header=yes ;;
    *) section=$line ;;
    esac
    case "${has_header:-no} ${section:-} $line" in
    # yip swallows the errors in `stages` with the header, and ignores the other keys without it.
    *unknown* | "yes stages"* | "no runcmd"* | "no write_files"*) ;;
    *"permissions: rw"*) printf '\t* converting permission rw for /a\n' ;;
    *"[[]]"* | *wrong-type*) echo "  line $number: cannot unmarshal \`$line\`" ;;
    esac
done < /dev/stdin
