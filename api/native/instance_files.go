package native

import (
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"path"
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/internal/words"
	"berth/model"
	"berth/model/listing"
	"berth/model/stream"
	"berth/runtime/archive"
	"berth/state"
)

type filesInput struct {
	ContainerTarget
	Path string `query:"path" required:"true" doc:"absolute path in the container"`
}

const (
	filesPath   = "/instances/{id}/files"
	alsoAccepts = "Also accepts a stopped instance or the ID of a detached volume"
)

func registerFiles(r *api.Router) {
	api.AddRoute(r, "GET "+filesPath, "copy-from-instance",
		"Download a file or directory from an instance as a tar archive. "+alsoAccepts,
		copyFrom, api.ReturnStream(api.BinaryType, api.Binary()))
	api.AddRoute(r, "PUT "+filesPath, "copy-to-instance",
		"Extract a tar archive into a directory in an instance. "+alsoAccepts,
		copyTo, api.TakeStream("streamed tar archive"),
		func(op *huma.Operation) { op.DefaultStatus = http.StatusNoContent })
	api.AddRoute(r, "GET "+filesPath+"/list", "list-files",
		"List a directory or get file details in an instance. "+alsoAccepts, listFiles)
	api.AddRoute(r, "GET "+filesPath+"/content", "get-file",
		"Download a single file from an instance. "+alsoAccepts,
		getFile, api.ReturnStream(api.BinaryType, api.Binary()))
}

func copyFrom(ctx context.Context, v *api.View, in *filesInput) (*huma.StreamResponse, error) {
	objectID, pack, err := findArchive(ctx, v, in)
	if err != nil {
		return nil, err
	}

	send := func(ctx context.Context, resp *stream.Response) error { return pack(ctx, resp) }
	return v.Stream(ctx, &in.RawConnection, api.BinaryType, objectID, false /* mayBeSilent */, send)
}

// findArchive returns a writer that packs the requested file or directory as a tar archive, and the ID of the instance
// or volume that it comes from.
func findArchive(ctx context.Context, v *api.View, in *filesInput) (objectID string, pack outputWriter, err error) {
	if volume, fromBackup := findInSavedResults(v, in); fromBackup != nil {
		return volume.ID, fromBackup, nil
	}

	files, err := findFiles(ctx, v, in)
	if err != nil {
		return "", nil, err
	}
	pack = func(ctx context.Context, w io.Writer) error {
		return files.writeArchive(ctx, path.Clean(in.Path), w)
	}
	return files.objectID, pack, nil
}

// writeArchive writes a file or directory to w as a tar archive. name can also stand for a job's results (see
// model.MeansResults).
func (f *instanceFiles) writeArchive(ctx context.Context, name string, w io.Writer) error {
	// A run that's stopping may be writing a last checkpoint, so wait for it to exit and read the results from its
	// volume.
	wantsResults := model.MeansResults(name)
	if f.inContainer() && wantsResults && f.run.Desired == model.RunDesiredStopped {
		if onVolume := f.afterExit(ctx, maxStopWait); onVolume != nil {
			f = onVolume
		}
	}

	watched := &watchedWriter{Writer: w}
	id, err := f.open(ctx)
	if err == nil {
		err = f.agent.CopyFrom(ctx, id, name, watched)
	}
	if err == nil {
		return nil
	}

	// The container may have exited during the copy. If nothing has been sent yet, start over from its volume.
	code := model.CodeOf(err)
	if f.inContainer() && (code == model.CodeConflict || code == model.CodeInternal) {
		if onVolume := f.afterExit(ctx, maxExitWait); onVolume != nil {
			if watched.hasData.Load() {
				return model.Errorf(model.CodeConflict, "download interrupted: the run finished").
					Advise("Run the same command again")
			}
			return onVolume.writeArchive(ctx, name, w)
		}
	}

	// When clients ask for $BERTH_RESULTS, they take CodeNotFound to mean that the run left no files. A node can return
	// that code for other reasons, such as a missing image, so report it as a conflict.
	if wantsResults && code == model.CodeNotFound {
		return model.Errorf(model.CodeConflict, "can't read results: %s", model.ErrorOf(err).Message)
	}
	return err
}

func copyTo(ctx context.Context, v *api.View, in *filesInput) (*struct{}, error) {
	if err := in.CheckArchive(); err != nil {
		return nil, err
	}

	files, err := findFiles(ctx, v, in)
	if err != nil {
		return nil, err
	}
	if volume := v.Volume(files.objectID); volume != nil && volume.ShowsBackup != "" {
		return nil, model.Errorf(model.CodeConflict,
			"volume %s is a read-only backup of instance %s", volume.ID, volume.Name)
	}

	// Code in a container can submit jobs and choose their names. Such a job could take the name of an instance that
	// the owner has deleted, and then read files that were meant for that instance. So a job with a parent only
	// receives files when it's addressed by ID. The lookup error is ignored, because in.ID can also be a volume's ID.
	named, _ := v.FindInstance(in.ID, in.Ref())
	if named != nil && named.Parent != "" && named.ID != in.ID {
		return nil, model.Errorf(model.CodeConflict,
			"%s was submitted from inside an instance, which could read these files", named.Name).
			Advise("To copy them anyway, use its ID: %s", named.ID)
	}

	ctx, cancel, err := v.Enter(ctx, files.objectID, state.EnterToWrite) // audits access to another user's files
	if err != nil {
		return nil, err
	}
	defer cancel()

	body := in.Upload()
	id, err := files.open(ctx)
	if err == nil {
		err = writeAndOutdateBackups(ctx, v, files, func() error {
			notice, err := files.agent.CopyTo(ctx, id, path.Clean(in.Path), body)
			if notice != "" {
				api.RequestOf(ctx).ResponseHeader.Set(model.NoticeHeader, words.Sanitize(notice))
			}
			return err
		})
	}
	if err != nil && ctx.Err() == nil {
		body.DiscardRest() // otherwise the client may never receive the error
	}
	return nil, v.ShutdownError(body.Explain(err))
}

func listFiles(ctx context.Context, v *api.View, in *filesInput) (*api.Response[*listing.Listing], error) {
	files, err := findFiles(ctx, v, in)
	if err != nil {
		return nil, err
	}

	ctx, cancel, err := v.Enter(ctx, files.objectID, state.EnterToList)
	if err != nil {
		return nil, err
	}
	defer cancel()

	id, err := files.open(ctx)
	if err != nil {
		return nil, v.ShutdownError(err)
	}

	found, err := files.agent.ListFiles(ctx, id, path.Clean(in.Path))
	return &api.Response[*listing.Listing]{Body: found}, v.ShutdownError(err)
}

// getFile responds with the contents of a regular file. It sends the file's size in a header, so the client can tell if
// the copy ends early.
func getFile(ctx context.Context, v *api.View, in *filesInput) (*huma.StreamResponse, error) {
	objectID, pack, err := findArchive(ctx, v, in)
	if err != nil {
		return nil, err
	}

	send := func(ctx context.Context, resp *stream.Response) error {
		return sendFile(ctx, pack, path.Clean(in.Path), resp)
	}
	return v.Stream(ctx, &in.RawConnection, api.BinaryType, objectID, false /* mayBeSilent */, send)
}

// sendFile extracts a single regular file from the archive that pack writes, and sends its contents.
func sendFile(ctx context.Context, pack outputWriter, name string, resp *stream.Response) error {
	ctx, cancel := context.WithCancel(ctx)
	packed, writer := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		err := pack(ctx, writer)
		writer.CloseWithError(err)
	}()

	// On return, stop pack and wait for its goroutine.
	defer func() {
		cancel()
		_ = packed.Close() // never fails
		<-done
	}()

	file, err := archive.OpenSingle(packed)
	if errors.Is(err, archive.ErrNotRegular) {
		return model.InvalidField("path", "%s isn't a regular file", name).
			Advise("To copy a directory: `berth cp INSTANCE:PATH DIRECTORY`")
	}
	if err != nil {
		return err
	}

	describeDownload(resp.Writer.Header(), path.Base(name), file.Size)
	resp.Start()
	_, err = file.WriteTo(resp)
	return err
}

// describeDownload sets the headers that make a browser save the file under its own name.
func describeDownload(header http.Header, name string, size int64) {
	header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	header.Set("Content-Length", strconv.FormatInt(size, 10))
}
