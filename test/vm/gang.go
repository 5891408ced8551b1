package main

import (
	"context"
	"errors"
)

// exportNFS is a script that exports a directory with squashing and a directory without, and configures shares. The
// shares "first" and "second" have the same export and separate caches, as on two hosts.
const exportNFS = `mkdir -p /srv/export/{squashed,plain} /mnt/{first,second,plain} /etc/nfs.conf.d
for dir in /srv/export/*; do mount -t tmpfs -o size=16m,nosuid,mode=755,uid=4242,gid=4242 export $dir; done
cat > /etc/exports <<E
/srv/export/squashed 127.0.0.1(rw,all_squash,anonuid=4242,anongid=4242,no_subtree_check,fsid=1)
/srv/export/plain 127.0.0.1(rw,no_root_squash,no_subtree_check,fsid=2)
E
printf '[nfsd]\nvers3=n\ngrace-time=10\n' > /etc/nfs.conf.d/test.conf
systemctl start nfs-server
for share in first:squashed second:squashed plain:plain; do
	mount -t nfs4 -o nosuid,nodev,lookupcache=positive,nosharecache 127.0.0.1:/srv/export/${share#*:} /mnt/${share%:*}
	printf '[[share]]\nname = "%s"\npath = "/mnt/%s"\nread_only = false\n' ${share%:*} ${share%:*} >> /etc/berth/berthd.toml
done`

// findCard is a script that sets the variable card to the network interface of the host.
const findCard = `card=$(ip -o link | awk -F ': ' '$1 == 2 { print $2 }')
`

// addSoftRoCE is a script that adds an RDMA device in software, and packs a program that uses RDMA for the containers.
const addSoftRoCE = findCard + `modprobe -a rdma_rxe rdma_ucm ib_umad
rdma link add rxe0 type rxe netdev $card
files="/usr/bin/ibv_rc_pingpong $(echo /usr/lib/*/libibverbs/librxe-*.so)"
tar -chf /srv/export/squashed/verbs.tar /etc/libibverbs.d/rxe.driver $files $(ldd $files | grep -o '\s/[^ ]*' | sort -u)
sed -i '/^\[rdma\]/,/^workspaces/ s/^workspaces = \[\]/workspaces = ["default"]/' /etc/berth/berthd.toml`

// gangTimeout limits each wait of the steps for gangs. On a busy machine, the start of a gang has taken 3 minutes.
const gangTimeout = 6 * minute

// gangOptions are the options of "berth run -d" for a small gang.
const gangOptions = "--gang 2 --image demo:latest --gpus 0 --cpus 0.5 --memory 64MiB --storage 64MiB"

func configureSharesAndRDMA(ctx context.Context, h *hostTest) error {
	for _, script := range []string{"cp /etc/berth/berthd.toml /root/berthd.toml", exportNFS, addSoftRoCE, "systemctl restart berthd"} {
		if _, err := h.sh(ctx, "%s", script); err != nil {
			return err
		}
	}
	if err := h.eventually(ctx, gangTimeout, "rw,all_squash,anonuid=4242,anongid=4242", "berth share ls -o json"); err != nil {
		return err
	}
	return h.eventually(ctx, gangTimeout, "RoCE (rxe0)", "berth admin node get berth-vm")
}

// startGang checks the network of a gang on the kernel of the host, and within the restrictions of berthd's unit.
func startGang(ctx context.Context, h *hostTest) error {
	if _, err := h.sh(ctx, "berth run -d pair %s --share first --share second -- sleep 3600", gangOptions); err != nil {
		return err
	}
	for rank := range 2 {
		if err := h.eventually(ctx, gangTimeout, `"status": "RUNNING"`, "berth get pair-%d -o json", rank); err != nil {
			return err
		}
	}
	pid, err := h.containerPID(ctx, "pair-1")
	if err != nil {
		return err
	}
	return h.expect(ctx, "[198.18.0.2]", "echo [$(nsenter -t %s --net hostname -I | xargs)]", pid)
}

// checkCheckpoints saves a file as torch.save and its users do, and reads the file through another cache. The reader
// looks for the file too early once.
func checkCheckpoints(ctx context.Context, h *hostTest) error {
	const script = `berth exec pair-1 -- test ! -e /shares/second/run
berth exec pair-0 -- sh -ec 'cd /shares/first; umask 077; mkdir -p run/1; echo weights > run/1/tmp; sync run/1/tmp; chmod 640 run/1/tmp
mv run/1/tmp run/last; rmdir run/1; ln -s last run/best; ! mknod null c 1 3 2>/dev/null'
berth exec pair-1 -- sh -ec 'cd /shares/second/run; echo more >> last; cat best; rm best'
stat -c %u:%g /srv/export/squashed/run/last
cd /srv/export; echo $(find squashed plain -mindepth 1 | sort) end`
	return h.expect(ctx, "weights\nmore\n4242:4242\nsquashed/run squashed/run/last squashed/verbs.tar end", "%s", script)
}

// wireSoftRoCE is a script that redirects the packets of soft RoCE, which real cards don't need.
// Soft RoCE of Linux 6.1 sends and receives only in the network namespace of the host, and accepts only packets that
// arrive on the card for an address of the card. The driver looks for a route through the host's interface with the
// index of rdma0, which is the card.
const wireSoftRoCE = findCard + `cd /sys/class/infiniband/rxe0/ports/1
for file in $(grep -slx rdma0 gid_attrs/ndevs/*); do ip addr add $(cat gids/${file##*/})/128 dev $card nodad; done
tc qdisc add dev lo clsact
tc filter add dev lo egress protocol ipv6 u32 match ip6 dport 4791 0xffff action mirred ingress redirect dev $card`

// pingPong is a script for a rank that exchanges messages over RDMA with the other rank, from the address in
// NCCL_IB_ADDR_RANGE. The ranks meet over TCP in the network of their gang.
const pingPong = `tar -C / -xof /shares/first/verbs.tar
echo devices $(ls /dev/infiniband) memlock $(ulimit -l)
cd /sys/class/infiniband/rxe0/ports/1
for file in $(grep -slx rdma0 gid_attrs/ndevs/*); do
	case $(cat gids/${file##*/}) in $(echo $NCCL_IB_ADDR_RANGE | cut -d: -f1-2):*) index=${file##*/} ;; esac
done
[ $RANK = 0 ] && exec /usr/bin/ibv_rc_pingpong --events --chk --iters 10 --gid-idx $index
for try in $(seq 30); do /usr/bin/ibv_rc_pingpong --events --chk --iters 10 --gid-idx $index pair-0 && break; sleep 2; done`

func checkRDMA(ctx context.Context, h *hostTest) error {
	if _, err := h.sh(ctx, "%s", wireSoftRoCE); err != nil {
		return err
	}
	const both = `for rank in 0 1; do timeout 300 berth exec pair-$rank -- sh -ec %s > /root/rdma-$rank 2>&1 & done; wait
cat /root/rdma-?
echo $(grep -l 'devices rdma_cm uverbs0 memlock unlimited' /root/rdma-? | xargs grep -l '^10 iters in') passed`
	if err := h.expect(ctx, "/root/rdma-0 /root/rdma-1 passed", both, quote(pingPong)); err != nil {
		return err
	}
	_, err := h.sh(ctx, "berth rm pair --yes --wait --timeout 300s")
	return err
}

// checkNoRDMA checks a gang of a workspace that isn't trusted.
func checkNoRDMA(ctx context.Context, h *hostTest) error {
	const look = `echo has $(ls -d /dev/infiniband /sys/class/net/rdma* 2>/dev/null) nothing`
	if _, err := h.sh(ctx, "berth workspace create guest; berth run -d guests --workspace guest %s -- sh -c %s", gangOptions, quote(look)); err != nil {
		return err
	}
	return h.eventually(ctx, gangTimeout, "has nothing", "berth logs guests-1 --workspace guest")
}

// hangNFS checks that berthd starts, works and stops while a file server doesn't answer, and then removes what the steps
// for gangs have added to the host.
func hangNFS(ctx context.Context, h *hostTest) error {
	const hang = `nft 'add table ip hang; add chain ip hang input { type filter hook input priority 0; }; add rule ip hang input tcp dport 2049 drop'
systemctl restart berthd`
	if _, err := h.sh(ctx, hang); err != nil {
		return err
	}
	if err := h.eventually(ctx, gangTimeout, "filesystem isn't responding", "berth share ls -o json"); err != nil {
		return err
	}
	const stop = `berth exec box -- true
cp /root/berthd.toml /etc/berth/berthd.toml
systemctl stop berthd; systemctl show -p Result berthd
nft delete table ip hang; systemctl start berthd`
	if err := h.expect(ctx, "Result=success", stop); err != nil {
		return err
	}
	const clean = findCard + `umount /mnt/first /mnt/second /mnt/plain; systemctl stop nfs-server
tc qdisc del dev lo clsact; rdma link del rxe0; ip -6 addr flush dev $card to fe80:8000::/17`
	_, err := h.sh(ctx, "%s", clean)
	return errors.Join(err, h.checkSameContainer(ctx))
}
