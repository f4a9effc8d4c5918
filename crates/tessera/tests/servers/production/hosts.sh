# Sets up host1 to host8 as network namespaces with the package's files. The caller must have its
# own mount, network and process namespaces: writes to the system's directories go to memory.
# Usage: source hosts.sh PROGRAM
test $$ = 1
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
tree=$(realpath "$here/../../../../..")

mount -t tmpfs run /run
for dir in /etc /usr /mnt; do
    mkdir -p "/run/upper$dir" "/run/work$dir"
    mount -t overlay overlay "$dir" \
        -o "lowerdir=$dir,upperdir=/run/upper$dir,workdir=/run/work$dir"
done
install "$1" /usr/bin/tessera
install -D -t /run/bin "$here"/bin/*
install -D -t /usr/lib/systemd/system "$tree"/packaging/*.{service,timer}
id tessera &> /dev/null || useradd --system --no-log-init tessera
install -d -o tessera /etc/tessera /mnt/backups
export PATH=/run/bin:/usr/bin:$PATH

ip link set lo up
ip link add hosts type bridge
ip addr add 10.0.0.254/24 dev hosts
ip link set hosts up
echo "127.0.0.1 localhost" > /etc/hosts
for number in {1..8}; do
    host=host$number
    echo "10.0.0.$number $host" >> /etc/hosts
    install -d -o tessera "/run/hosts/$host/etc"
    mkdir "/run/hosts/$host/lib"
    ip netns add "$host"
    ip link add "$host" type veth peer name eth0 netns "$host"
    ip link set "$host" master hosts up
    ip -n "$host" addr add "10.0.0.$number/24" dev eth0
    ip -n "$host" link set eth0 up
    ip -n "$host" link set lo up
done
# Debian gives a machine's own name a loopback address.
for host in host{1..8}; do
    mkdir -p "/etc/netns/$host"
    sed "s/.* $host\$/127.0.1.1 $host/" /etc/hosts > "/etc/netns/$host/hosts"
done
mkdir /run/home
cd /run/home
