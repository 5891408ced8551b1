package filewrites

import (
	"regexp"
	"strings"
)

// logOrServerState matches the paths of files that get written while nobody is working. A file that's missing here can
// only keep a forgotten instance running if it's written nearly every minute.
var logOrServerState = regexp.MustCompile(strings.Join([]string{
	// Logs, also when they've been rotated.
	`\.log([._-][\d._-]+)?$`, `/nohup\.out$`, `^/var/log/`,

	// An open JupyterLab tab can save its layout every ten seconds, and saves its notebook when a cell has printed
	// something. Jupyter's signatures, history and collaboration database are in the others.
	`\.(ipynb|jupyterlab-workspace)$`, `/\.jupyter[^/]*(/|$)`, `/\.ipython/`, `/\.local/share/jupyter/`,

	// VS Code's servers have a heartbeat file, locks and databases.
	`/\.local/share/code-server/`, `/\.(vscode|openvscode|cursor)-server[^/]*/`, `/User/(workspace|global)Storage/`,
}, "|"))

// isLogOrServerState reports whether a path in a container is that of a log, or of a file that a notebook server or an
// editor keeps for itself.
func isLogOrServerState(path string) bool { return logOrServerState.MatchString(path) }
