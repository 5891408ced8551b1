package images

import (
	"context"
	"io"
	"slices"
	"strings"

	"berth/model"
	"berth/runtime/imagearchive"
)

// storeArchive imports the images in a tar archive to a node and returns them. needed lists the digests of images that
// the node must keep even if the import takes over their names.
//
// Server nodes are trusted, but worker nodes aren't: by reporting a false digest, a worker could decide which image
// other nodes run. So for a worker, storeArchive also parses the archive itself, and checks the worker's answer against
// the names and digests in it.
func storeArchive(ctx context.Context, node *model.Node, agent model.NodeService, archive io.Reader, name string,
	needed ...string) ([]model.NodeImage, error) {
	if node.Role == model.NodeServer {
		return agent.ImportImage(ctx, archive, name, needed...)
	}

	tee, finishParsing := parseWhileReading(archive, name)
	stored, err := agent.ImportImage(ctx, tee, name, needed...)
	parsed, archiveErr := finishParsing()
	if err != nil {
		return nil, err
	}
	if archiveErr != nil {
		reason := strings.TrimPrefix(archiveErr.Error(), imagearchive.ErrInvalid.Error()+": ")
		return nil, model.Errorf(model.CodeInvalid, "%s", reason)
	}

	images := make([]model.NodeImage, len(parsed))
	for i, image := range parsed {
		at := slices.IndexFunc(stored, func(s model.NodeImage) bool {
			return s.Reference == image.Name && s.Digest == image.Target.Digest.String()
		})
		if at < 0 {
			return nil, model.Errorf(model.CodeInternal,
				"node %s reported a successful import, but image %s is missing", node.Name, image.Name)
		}
		images[i] = stored[at]
	}
	return images, nil
}

// parseWhileReading returns a reader that yields the archive and feeds the same bytes to a parser. When the caller is
// done reading, it must call finish, which stops the parser and returns the images in the archive.
func parseWhileReading(archive io.Reader, name string) (
	tee io.Reader, finish func() ([]imagearchive.Image, error),
) {
	var found []imagearchive.Image
	var err error

	reader, writer := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		found, err = new(imagearchive.Archive).Read(reader, name)
		_, _ = io.Copy(io.Discard, reader) // drain the pipe, or the TeeReader would block after a parse error
	}()

	return io.TeeReader(archive, writer), func() ([]imagearchive.Image, error) {
		_ = writer.Close() // never fails
		<-done
		return found, err
	}
}
