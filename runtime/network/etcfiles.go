package network

import (
	"errors"
	"os"

	"berth/runtime"
)

// writeEtcFiles writes the files that are mounted at /etc/resolv.conf and /etc/hosts in the container that r describes.
// Existing files are overwritten in place, because a running container may have them mounted.
func (n *Networks) writeEtcFiles(r record) error {
	a := n.attachment(r)
	resolv, _ := n.resolvConf()
	if err := writeInPlace(a.Hosts, hostsFile(r)); err != nil {
		return err
	}
	return writeInPlace(a.ResolvConf, resolv)
}

// hostsFile returns the text of a container's /etc/hosts. It lists the container itself. If the container is part of a
// gang (a group of cooperating containers, called ranks), it also lists every rank.
func hostsFile(r record) string {
	text := "127.0.0.1\tlocalhost\n"
	gang := r.Spec.Gang
	if gang != nil {
		for rank, peer := range gang.Ranks {
			text += runtime.RankAddress(rank).String() + "\t" + peer.Name + "\n"
		}
	}

	alreadyListed := gang != nil && r.Spec.Hostname == gang.Ranks[gang.Rank].Name
	if r.Spec.Hostname != "" && !alreadyListed {
		text += r.visibleAddress().String() + "\t" + r.Spec.Hostname + "\n"
	}
	return text
}

// writeInPlace overwrites a file without replacing its inode, and makes it world-readable regardless of the umask.
func writeInPlace(path, text string) error {
	old, err := os.ReadFile(path) // #nosec G304 -- below Dir
	if err == nil && string(old) == text {
		return nil
	}

	// Overwrite the old text before truncating the file, so that it needs no new space on a full disk.
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644) // #nosec G302 -- see above
	if err != nil {
		return err
	}

	_, err = file.WriteString(text)
	if err == nil {
		err = file.Truncate(int64(len(text)))
	}
	return errors.Join(err, file.Chmod(0o644), file.Close())
}
