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

// gangMember is a member of the gang, as the hosts file of the container describes the member.
type gangMember struct {
	name    string
	address string // the name, if the hosts file lacks the member
}

// findMembers looks up names in the hosts file below root. A resolver might ask the DNS first.
func findMembers(root string, names []string) []gangMember {
	hosts, _ := os.ReadFile(root + "/etc/hosts") // a missing file counts as empty
	members := make([]gangMember, len(names))
	for i, name := range names {
		members[i] = gangMember{name, name}
		for line := range strings.Lines(string(hosts)) {
			if fields := strings.Fields(line); len(fields) > 1 && slices.Contains(fields[1:], name) {
				members[i].address = fields[0]
				break
			}
		}
	}
	return members
}

// awaitMembers waits until the SSH ports of all members are open, or ctx ends. The wait needs no time limit: if a member
// can't start or ends, the cluster stops the whole gang.
func awaitMembers(ctx context.Context, members []gangMember, port string) {
	dialer := net.Dialer{Timeout: time.Second}
	for _, m := range members {
		notice := time.AfterFunc(memberWaitNotice, func() {
			fmt.Fprintf(os.Stderr, "berth: waiting for %s to accept SSH connections\nTo check on it: berth get %[1]s\n", m.name)
		})
		for ctx.Err() == nil {
			if conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(m.address, port)); err == nil {
				conn.Close()
				break
			}
			time.Sleep(memberDialInterval)
		}
		notice.Stop()
	}
}
