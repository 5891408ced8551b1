version: "2"

formatters:
  enable: [gofmt]

linters:
  default: none
  enable:
    - errcheck
    - forbidigo
    - gocritic
    - govet
    - importas
    - ineffassign
    - misspell
    - nakedret
    - nilnesserr
    - revive
    - staticcheck
    - unused
  settings:
    errcheck:
      # Nobody could be told of a failed write to a terminal, and a failed close
      # or clean-up on the way out changes nothing: who has written to a file
      # checks its Close without a defer.
      exclude-functions:
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - os.RemoveAll
        - golang.org/x/sys/unix.Close
        - (io.Closer).Close
        - (*debug/elf.File).Close
        - (*io.PipeReader).Close
        - (*os.File).Close
        - (*os.Root).Close
        - (net.Conn).Close
        - (*github.com/containerd/containerd/v2/client.Client).Close
        - (berth/runtime.Runtime).Close
        - (net.Listener).Close
        - (*net/http.Response).Close
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until|After|AfterFunc|Tick|NewTimer|NewTicker|Sleep)$
          msg: the replicated state has no clock, take the time from the log entry
        - pattern: ^rand\.
          msg: the replicated state draws nothing at random
    gocritic:
      disable-all: true
      enabled-checks:
        - initClause # a statement that hides in the header of an if or a switch
        - ruleguard
      settings:
        ruleguard:
          rules: ${base-path}/test/rules/lint/rules.go
          failOn: all
    importas:
      no-unaliased: true
      alias:
        - pkg: ^runtime$
          alias: goruntime
    revive:
      rules:
        - name: context-as-argument
        - name: early-return
        - name: error-strings
        - name: indent-error-flow
        - name: superfluous-else
        - name: unused-parameter
    staticcheck:
      checks: [all, -ST1000] # package comments are a test in test/rules
  exclusions:
    rules:
      # Only the state is pure; its tests may measure.
      - linters: [forbidigo]
        path-except: ^state/
      - linters: [forbidigo]
        path: ^state/snapshots/
      - linters: [forbidigo]
        path: _test\.go$
      - linters: [errcheck, revive]
        path: _test\.go$
      - linters: [gocritic]
        text: ^initClause
        path: _test\.go$
      # S2 is deprecated, but it's part of the format of resumable streams, and memdb needs its dictionaries.
      - linters: [staticcheck]
        text: "^SA1019: .*compress/s2"

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
  uniq-by-line: false
