package gangssh

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"
)

// gangRank is the name and address of one container (rank) of a distributed job (gang), as listed in /etc/hosts.
type gangRank struct {
	name    string
	address string // same as name if the rank isn't in /etc/hosts
}

// findRanks looks up names in the hosts file under root. It doesn't use the resolver, which might ask DNS first.
func findRanks(root string, names []string) []gangRank {
	hosts, _ := os.ReadFile(root + "/etc/hosts") // a missing file counts as empty
	ranks := make([]gangRank, len(names))
	for i, name := range names {
		ranks[i] = gangRank{name, name}
		for line := range strings.Lines(string(hosts)) {
			fields := strings.Fields(line)
			if len(fields) > 1 && slices.Contains(fields[1:], name) {
				ranks[i].address = fields[0]
				break
			}
		}
	}
	return ranks
}

// awaitRanks waits until every rank's SSH port is open or ctx is done. It needs no timeout, because the cluster stops
// the whole gang if a rank exits or can't start.
func awaitRanks(ctx context.Context, ranks []gangRank, port string) {
	dialer := net.Dialer{Timeout: time.Second}
	for _, rank := range ranks {
		notice := time.AfterFunc(rankWaitNotice, func() {
			fmt.Fprintf(os.Stderr,
				"berth: waiting for %s to accept SSH connections\nTo check on it: berth get %[1]s\n", rank.name)
		})

		for ctx.Err() == nil {
			conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(rank.address, port))
			if err == nil {
				conn.Close()
				break
			}
			time.Sleep(rankDialInterval)
		}
		notice.Stop()
	}
}
