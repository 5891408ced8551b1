package network

import (
	"errors"
	"os"

	"berth/runtime"
)

// writeEtcFiles writes the files that are mounted at /etc/resolv.conf and /etc/hosts. Existing
// files are overwritten in place, because containers may have them mounted.
func (n *Networks) writeEtcFiles(r record) error {
	a := n.attachment(r)
	resolv, _ := n.resolvConf()
	if err := writeInPlace(a.Hosts, hostsFile(r)); err != nil {
		return err
	}
	return writeInPlace(a.ResolvConf, resolv)
}

// hostsFile returns the text of /etc/hosts: the container itself, and all ranks of its gang (a group of
// cooperating containers).
func hostsFile(r record) string {
	text := "127.0.0.1\tlocalhost\n"
	gang := r.Spec.Gang
	if gang != nil {
		for rank, peer := range gang.Ranks {
			text += runtime.RankAddress(rank).String() + "\t" + peer.Name + "\n"
		}
	}
	if r.Spec.Hostname != "" && (gang == nil || r.Spec.Hostname != gang.Ranks[gang.Rank].Name) {
		text += r.visibleAddress().String() + "\t" + r.Spec.Hostname + "\n"
	}
	return text
}

// writeInPlace writes a file that all users of the container can read, whatever the umask is.
func writeInPlace(path, text string) error {
	if old, err := os.ReadFile(path); err == nil && string(old) == text { // #nosec G304 -- below Dir
		return nil
	}

	// The old text is overwritten before the file is cut, so that the file needs no new space on a full disk.
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o644) // #nosec G302 -- see above
	if err != nil {
		return err
	}

	if _, err = file.WriteString(text); err == nil {
		err = file.Truncate(int64(len(text)))
	}
	return errors.Join(err, file.Chmod(0o644), file.Close())
}
