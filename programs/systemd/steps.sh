#!/usr/bin/env bash
# The guest's side of scripts/test-systemd, which names one of these functions on each line of a
# serial port. The cluster's steps follow docs/guides/production.md.
nodes=(tessera@6379 tessera@host2 tessera@host3)
backups=/mnt/backups/prod

await() {
    local - deadline=$((SECONDS + 300))
    set +x
    until "$@" &> awaited; do
        ((SECONDS < deadline)) || { cat awaited; return 1; }
        sleep 2
    done
}

# Whether a command prints exactly this text.
prints() {
    local output
    output=$("${@:2}") && echo "$output" && test "$output" = "$1"
}

property() {
    systemctl show --value --property "$2" "$1"
}

kill_and_await_restart() {
    systemctl kill --signal KILL "$1"
    await prints 1 property "$1" NRestarts
    await systemctl is-active "$1"
}

# A unit that has to be killed, or exits with an error, ends in the state `failed`.
stop_cleanly() {
    systemctl stop "$1"
    prints inactive property "$1" ActiveState
}

install_package() {
    dpkg --install tessera.deb
    prints '' systemctl list-units --no-legend --state active 'tessera*'
}

single_server() {
    systemctl enable --now tessera
    # With Type=notify, there is no need to wait.
    prints OK tessera cli set greeting hello
    tessera health --ready
    prints OK tessera cli config set maxmemory 100mb
    prints OK tessera cli config rewrite
    prints OK tessera cli save
    grep -Eqx 'Seccomp:\s2' "/proc/$(property tessera MainPID)/status"
    systemctl reload tessera
    kill_and_await_restart tessera
    prints hello tessera cli get greeting
    prints $'maxmemory\n104857600' tessera cli config get maxmemory
}

sentinel() {
    systemctl enable --now tessera-sentinel
    prints OK tessera cli -p 26379 sentinel monitor mymaster 127.0.0.1 6379 2
    systemctl reload tessera-sentinel
    kill_and_await_restart tessera-sentinel
    await sentinel_sees_primary
    stop_cleanly tessera-sentinel
    # The cluster needs the server's ports. The Sentinel stays enabled for the next boot.
    stop_cleanly tessera
    systemctl disable tessera
}

sentinel_sees_primary() {
    tessera cli -p 26379 sentinel master mymaster | grep -A 1 -x flags | grep -x master
}

copy_folder() {
    tar -C "prod/$1" -c . | runuser -u tessera -- tar -C "$2" -x
}

# The guest is host1, and stands in for the other two. So each node needs its own address, and
# those of host2 and host3 need their own directories. Nothing else differs from the files of init.
start_cluster() {
    tessera cluster init prod host1 host2 host3 --shards 1
    copy_folder host1 /etc/tessera
    cat extra >> /etc/tessera/common.conf
    local n
    for n in 2 3; do
        runuser -u tessera -- mkdir "/etc/tessera/host$n"
        copy_folder "host$n" "/etc/tessera/host$n"
        install -o tessera -m 600 /dev/stdin "/etc/tessera/host$n.conf" <<END
include /etc/tessera/host$n/6379.conf
bind 192.0.2.$n
bind-source-addr 192.0.2.$n
dir /var/lib/tessera/host$n
tls-cert-file /etc/tessera/host$n/node.crt
tls-key-file /etc/tessera/host$n/node.key
END
    done
    printf '%s 192.0.2.1\n' bind bind-source-addr >> /etc/tessera/6379.conf
    systemctl enable --now "${nodes[@]}"
    export TESSERA_OPTIONS=/root/prod/tools.conf
    await is_healthy
    tessera cluster status
    prints OK tessera cli set greeting hello
}

is_healthy() {
    tessera cluster doctor | tee doctor
    prints 3 grep -c survives doctor && ! grep -qF '[ERR]' doctor
}

has_new_certificate() {
    openssl s_client -connect host1:6379 < /dev/null | openssl x509 | cmp - prod/host1/node.crt
}

operate_node() {
    # Only the reload may load the new certificate.
    prints OK tessera cli config set tls-auto-reload-interval 0
    tessera cluster init prod --renew
    tar -C prod/host1 -c node.crt ca.crt | runuser -u tessera -- tar -C /etc/tessera -x
    systemctl reload tessera@6379
    await has_new_certificate
    prints OK tessera cli config set tls-auto-reload-interval 30

    prints OK tessera cli config set slowlog-max-len 77
    prints OK tessera cli config rewrite
    kill_and_await_restart tessera@6379
    prints $'slowlog-max-len\n77' tessera cli config get slowlog-max-len
    await is_healthy
}

backup_logged() {
    journalctl --unit tessera-backup | grep "$1"
}

back_up() {
    # The user tessera owns this directory, so only the sandbox can refuse the backup.
    (umask 077; printf '%s\n' DESTINATION=/etc/tessera/backups KEEP=7 > /etc/default/tessera-backup)
    systemctl enable --now tessera-backup.timer
    if systemctl start tessera-backup; then
        return 1
    fi
    prints auto-restart property tessera-backup SubState
    await backup_logged 'Read-only file system'

    install -d -o tessera /mnt/backups
    sed -i "s|=/etc/.*|=$backups|" /etc/default/tessera-backup
    # The operator's files must survive the crash. Tessera has to sync what it writes from here on.
    sync
    # `start` would wait for the next retry, which is in 30 minutes.
    systemctl restart tessera-backup
    tessera check-backup "$backups"
}

client() {
    set +x
    echo @client
    # Between pipes, the client neither prompts nor edits lines. CSV gives one line for each reply.
    cat | tessera cli --csv -p 7379 2>&1 | cat
}

come_back() {
    local unit
    for unit in "${nodes[@]}" tessera-sentinel tessera-backup.timer; do
        await systemctl is-active "$unit"
    done
    prints $'127.0.0.1\n6379' \
        tessera cli --options /dev/null -p 26379 sentinel get-master-addr-by-name mymaster
    await is_healthy
    tessera cluster status
    tessera check-backup "$backups"
}

read_keys() {
    set +x
    local keys
    mapfile -t keys < <(seq -f key:%g "$1")
    await tessera cli -e -p 7379 mget "${keys[@]}"
    awk '{ print "key:" NR " = " $0 }' awaited
}

count_backups() {
    find "$backups" -name manifest.json | wc -l
}

# The timer makes up for a night that it has missed. Setting the clock instead would cause a
# failover during the backup.
missed_backup() {
    local before overrides=/run/systemd/system/tessera-backup.timer.d
    property tessera-backup.timer NextElapseUSecRealtime | grep -E ' 03:[01][0-9]:[0-9]+ UTC'
    systemctl stop tessera-backup.timer
    before=$(count_backups)
    touch --date '2 days ago' /var/lib/systemd/timers/stamp-tessera-backup.timer
    mkdir "$overrides"
    printf '%s\n' '[Timer]' RandomizedDelaySec=0 > "$overrides/now.conf"
    systemctl daemon-reload
    systemctl start tessera-backup.timer
    await prints $((before + 1)) count_backups
    await prints inactive property tessera-backup ActiveState
    tessera check-backup "$backups"
}

upgrade_and_remove() {
    local process unit
    process=$(property tessera@6379 MainPID)
    dpkg --install tessera.deb
    prints "$process" property tessera@6379 MainPID
    dpkg --remove tessera
    for unit in "${nodes[@]}" tessera-sentinel tessera-backup.timer; do
        prints inactive property "$unit" ActiveState
    done
}

# A server may survive what its sandbox refuses, and only log it.
check_journal() {
    prints '' systemctl list-units --no-legend --failed 'tessera*'
    # The backup that was refused on purpose is the only exception.
    journalctl --boot --unit 'tessera*' | grep -v /etc/tessera/backups > journal
    grep -q 'Started tessera@6379' journal
    ! grep -iE 'not permitted|permission denied|read-only file|not supported by|panic' journal
}

cd /root || exit
stty raw -echo
echo @ready
while read -r -a command; do
    (
        set -euxo pipefail
        [ ! -e prod ] || export TESSERA_OPTIONS=/root/prod/tools.conf
        "${command[@]}"
    )
    # In a condition, the subshell would ignore `set -e`.
    status=$?
    if ((status == 0)); then echo @passed; else echo @failed; fi
done
