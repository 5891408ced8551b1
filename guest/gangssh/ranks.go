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

// gangRank is a rank of the gang, as the hosts file of the container describes the rank.
type gangRank struct {
	name    string
	address string // the name, if the hosts file lacks the rank
}

// findRanks looks up names in the hosts file below root. A resolver might ask the DNS first.
func findRanks(root string, names []string) []gangRank {
	hosts, _ := os.ReadFile(root + "/etc/hosts") // a missing file counts as empty
	ranks := make([]gangRank, len(names))
	for i, name := range names {
		ranks[i] = gangRank{name, name}
		for line := range strings.Lines(string(hosts)) {
			if fields := strings.Fields(line); len(fields) > 1 && slices.Contains(fields[1:], name) {
				ranks[i].address = fields[0]
				break
			}
		}
	}
	return ranks
}

// awaitRanks waits until the SSH ports of all ranks are open, or ctx ends. The wait needs no time limit: if a rank
// can't start or ends, the cluster stops the whole gang.
func awaitRanks(ctx context.Context, ranks []gangRank, port string) {
	dialer := net.Dialer{Timeout: time.Second}
	for _, m := range ranks {
		notice := time.AfterFunc(rankWaitNotice, func() {
			fmt.Fprintf(os.Stderr, "berth: waiting for %s to accept SSH connections\nTo check on it: berth get %[1]s\n", m.name)
		})

		for ctx.Err() == nil {
			if conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(m.address, port)); err == nil {
				conn.Close()
				break
			}
			time.Sleep(rankDialInterval)
		}
		notice.Stop()
	}
}
