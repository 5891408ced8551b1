package server

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
)

// withRequest wraps a mux with what every request needs: authentication, rate and body limits, compression and logging.
// unknownPath is the error message for paths that the mux doesn't have.
//
// A request's dialect is the third-party API that its path belongs to. It's nil for berth's own API.
func (a *API) withRequest(mux *http.ServeMux, unknownPath string) http.Handler {
	compressed := withCompression(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		req := &api.Request{
			ID:             requestID(r),
			Method:         r.Method,
			Path:           r.URL.EscapedPath(),
			Dialect:        a.DialectOf(r.URL.Path),
			IsFromBrowser:  r.Header.Get("Sec-Fetch-Site") != "",
			Header:         r.Header,
			ResponseHeader: w.Header(),
			Version:        a.Version,
		}

		// Authenticate the caller. A failure isn't reported until later, because some routes are public.
		r = r.WithContext(api.WithRequest(a.Gate.Authenticate(r), req))
		w.Header().Set("X-Request-Id", req.ID)
		_, callerErr := access.PrincipalOf(r.Context())
		if callerErr != nil && r.ContentLength != 0 && r.ProtoMajor == 1 {
			// Close the connection, or else http.Server would read the rest of the body before it responds.
			w.Header().Set("Connection", "close")
		}

		recorder := &statusRecorder{ResponseWriter: w}
		start := time.Now()
		defer a.finishRequest(recorder, r, start)

		// Apply the rate limits.
		if isCompletion(mux, r, req.Dialect) {
			r = r.WithContext(access.WithCompletion(r.Context()))
		}
		if err := a.Gate.Limit(r); err != nil {
			api.WriteError(recorder, r, err)
			return
		}

		normalizeHeaders(r.Header)
		if wantsEventStream(r) {
			r.URL = r.URL.JoinPath("stream")
		}

		// Find the route, and start measuring the request.
		_, pattern := mux.Handler(r)
		route := routeOf(pattern)
		dialectStream := req.Dialect != nil && slices.Contains(req.Dialect.Streams, route)
		isStream := a.IsStreamed(pattern) || isLongLived(r, pattern) || dialectStream
		recorder.done = a.Observe(route, r.Method, isStream)

		// Reject anonymous callers before reading the body, so that they don't even see validation errors.
		isWorker := a.Cluster == nil // only servers have the cluster's state
		isAPIRequest := req.Dialect != nil || strings.HasPrefix(route, api.BasePath)
		needsCaller := isAPIRequest && !isWorker
		if needsCaller && callerErr != nil {
			a.AuditCallerError(r.Context(), pattern, callerErr)
			api.WriteError(recorder, r, callerErr)
			return
		}

		if pattern == "" {
			problem := unknownRouteProblem(mux, recorder, r, unknownPath)
			// Setting Unknown tells the client that this berthd may be too old. Don't set it on a worker, because
			// workers lack most routes in every version.
			if !isWorker {
				problem.Unknown = &api.Unknown{}
			}
			api.WriteError(recorder, r, problem)
			return
		}

		if err := a.prepareBody(recorder, r, pattern); err != nil {
			api.WriteError(recorder, r, err)
			return
		}

		// Streams aren't compressed, because their handlers decide when bytes are sent. Neither are sign-in pages,
		// because the compressed size could help an attacker guess the secret codes in them.
		if a.HasStreamedResponse(pattern) || pattern == transferRoute || access.IsSignIn(r.URL.Path) {
			mux.ServeHTTP(recorder, r)
			return
		}
		compressed.ServeHTTP(recorder, r)
	})
}

// wantsEventStream reports whether GET /events must respond with a stream instead of a list.
func wantsEventStream(r *http.Request) bool {
	return r.Method == http.MethodGet &&
		r.URL.Path == api.BasePath+"/events" &&
		strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// routeOf returns a mux pattern without its method.
func routeOf(pattern string) string {
	if _, path, ok := strings.Cut(pattern, " "); ok {
		return path
	}
	return pattern
}

// isCompletion reports whether a request announces the end of something that an earlier request started. Such requests
// have their own rate limit, so that a client at the normal limit can still release resources. The dialect may be nil.
func isCompletion(mux *http.ServeMux, r *http.Request, dialect *api.Dialect) bool {
	if dialect == nil {
		return false
	}

	_, pattern := mux.Handler(r)
	return slices.Contains(dialect.Completions, pattern)
}

// isLongLived reports whether a request can stay open for as long as the client wants, as streams and long polls do.
func isLongLived(r *http.Request, pattern string) bool {
	return strings.HasSuffix(pattern, "/stream") || strings.HasSuffix(pattern, "/wait") ||
		strings.HasSuffix(pattern, "/ledger") || strings.HasSuffix(pattern, "/snapshot") ||
		r.URL.Query().Get("follow") == "true" || r.Header.Get("Upgrade") != ""
}

// finishRequest logs a request, and turns a panic in its handler into a 500 response. It must be deferred.
func (a *API) finishRequest(w *statusRecorder, r *http.Request, start time.Time) {
	defer w.reportDone()

	logRequest := func(level slog.Level, message string, attrs ...any) {
		// Building the attributes is slow compared with a small request.
		if !a.Log.Enabled(r.Context(), level) {
			return
		}
		log := a.Log.With("request_id", api.RequestOf(r.Context()).ID, "method", r.Method, "path", r.URL.Path)
		log.Log(r.Context(), level, message, attrs...)
	}

	if p := recover(); p != nil {
		if err, ok := p.(error); ok && errors.Is(err, http.ErrAbortHandler) {
			panic(p)
		}
		logRequest(slog.LevelError, "handler panicked", "panic", p, "stack", string(debug.Stack()))
		if w.status == 0 {
			api.WriteError(w, r, api.NewProblem(http.StatusInternalServerError, model.CodeInternal,
				"internal error. See the berthd log for details", nil))
		}
		return
	}

	if w.status >= http.StatusInternalServerError && w.status != http.StatusServiceUnavailable {
		logRequest(slog.LevelError, "request failed", "status", w.status, "duration", time.Since(start))
		return
	}
	logRequest(slog.LevelDebug, "request", "status", w.status, "duration", time.Since(start))
}

// statusRecorder records the status of a response.
type statusRecorder struct {
	http.ResponseWriter
	status int              // 0 until the response has started
	done   func(status int) // records the request in the metrics; nil if the request isn't measured
}

func (o *statusRecorder) reportDone() {
	if o.done != nil {
		o.done(o.status)
	}
}

func (o *statusRecorder) WriteHeader(status int) {
	o.status = cmp.Or(o.status, status)
	o.ResponseWriter.WriteHeader(status)
}

func (o *statusRecorder) Write(p []byte) (int, error) {
	o.status = cmp.Or(o.status, http.StatusOK)
	return o.ResponseWriter.Write(p)
}

// Unwrap lets http.ResponseController flush and set deadlines.
func (o *statusRecorder) Unwrap() http.ResponseWriter { return o.ResponseWriter }

// maxRequestID is the maximum length of a request ID chosen by the client.
const maxRequestID = 128

// requestID returns the client's request ID if it's short and printable, or else a new one.
func requestID(r *http.Request) string {
	id := r.Header.Get("X-Request-Id")
	isUnprintable := func(c rune) bool { return c <= ' ' || c > '~' }
	if id == "" || len(id) > maxRequestID || strings.ContainsFunc(id, isUnprintable) {
		return api.NewID()
	}
	return id
}
