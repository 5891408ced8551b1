package main

import "context"

// changeRootFilesystem makes each kind of change that a layer can hold.
const changeRootFilesystem = `umask 022
mkdir -p /opt/saved
echo kept > /opt/saved/tool
chown 1234:5678 /opt/saved/tool
chmod 4755 /opt/saved/tool
ln /opt/saved/tool /opt/saved/twin
rm /bin/wc`

// printChanges prints what changeRootFilesystem has left.
const printChanges = `echo $(stat -c %a /opt/saved) $(stat -c "%a %u:%g %h" /opt/saved/tool) $(cat /opt/saved/twin) ` +
	`$(test -e /bin/wc || echo deleted)`

// saveImage checks that a saved image has the container's files. berthd unpacks the new layer itself, so it has to do
// that with the umask, capabilities and system call filter of its unit.
func saveImage(ctx context.Context, h *hostTest) error {
	const script = `small="--cpus 0.5 --memory 64MiB --storage 64MiB"
berth run change --image demo:latest $small -- sh -ec '%s'
berth image save change changed
berth run check --image changed $small -- sh -c '%s'
berth rm change check --yes --wait --timeout 60s`
	return h.expect(ctx, "755 4755 1234:5678 2 kept deleted", script, changeRootFilesystem, printChanges)
}
