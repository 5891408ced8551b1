package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

const rsyncConfig = `reverse lookup = no
[data]
uid = 0
read only = no
path = %s
`

// startRsyncDaemon lets other nodes send files to this one, without encryption.
func (n node) startRsyncDaemon() {
	b := n.b
	config := writeFile(filepath.Join(b.dir, n.Name+"-rsyncd.conf"), fmt.Sprintf(rsyncConfig, b.dir))
	b.background(n.NetworkCommand(b.ctx, "rsync", "--daemon", "--no-detach", "--config", config))
	b.await("rsync", func() bool { return n.NetworkCommand(b.ctx, "rsync", n.Address()+"::").Run() == nil })
}

// timeRsync returns the seconds until a file is on the disk of a node with an rsync daemon. It then deletes the copy.
func (n node) timeRsync(file string, target node, flags ...string) float64 {
	b := n.b
	args := slices.Concat([]string{"rsync", "--fsync"}, flags, []string{file, target.Address() + "::data/copy"})
	took := b.timeOutput(n.NetworkCommand(b.ctx, args...), "")
	check(os.Remove(filepath.Join(b.dir, "copy")))
	return took
}
