#!/bin/sh
# A hook for `kelp verify --hook`, for hosts that run the service `kelp` of the package. It logs in to them with ssh,
# and needs root there without a password, and the programs nft and tc. Do not use it on a cluster that others depend on.
#
#   ssh-faults.sh kill|start|halt|resume|heal NODE HOST
#   ssh-faults.sh cut NODE HOST OTHER_HOST OTHER_NODE
#   ssh-faults.sh slow NODE HOST MILLISECONDS
#   ssh-faults.sh clock NODE HOST SECONDS
#
# Stop the time service of the hosts first, or it undoes the jumps of their clocks.
set -eu

action=$1 host=$3 argument=${4:-}

# The argument becomes part of a command on the host.
case $argument in
    *[!A-Za-z0-9.:-]*)
        echo "ssh-faults.sh: '$argument' is neither a host nor a number" >&2
        exit 2
        ;;
esac

# Runs the script on standard input as root on the host.
remote() {
    ssh -o BatchMode=yes -o ConnectTimeout=5 -l root -- "$host" sh -eus -- "$argument"
}

case $action in
    # The stop keeps systemd from starting it again.
    kill) echo 'systemctl kill --signal=KILL kelp; systemctl stop kelp' | remote ;;
    start) echo 'systemctl reset-failed kelp || true; systemctl start kelp' | remote ;;
    halt) echo 'systemctl kill --signal=STOP kelp' | remote ;;
    resume) echo 'systemctl kill --signal=CONT kelp' | remote ;;
    cut)
        remote <<'END'
nft add table inet kelp_verify
nft add chain inet kelp_verify input '{ type filter hook input priority 0; }'
case $1 in
    *:*) nft add rule inet kelp_verify input ip6 saddr "$1" drop ;;
    *) nft add rule inet kelp_verify input ip saddr "$1" drop ;;
esac
END
        ;;
    slow)
        remote <<'END'
tc qdisc replace dev "$(ip route show default | sed -n 's/.* dev \([^ ]*\).*/\1/p;q')" root handle 4800: netem delay "$1ms"
END
        ;;
    heal)
        remote <<'END'
nft add table inet kelp_verify
nft delete table inet kelp_verify
for device in $(tc qdisc show | sed -n 's/^qdisc netem 4800: dev \([^ ]*\).*/\1/p'); do tc qdisc del dev "$device" root; done
END
        ;;
    clock)
        remote <<'END'
date --set="$1 seconds" >/dev/null
END
        ;;
    *)
        echo "ssh-faults.sh: no action $action" >&2
        exit 2
        ;;
esac
