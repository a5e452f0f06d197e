package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// excerptTimeout limits the request to a running node. One that is starting holds a request for startWait.
const excerptTimeout = time.Minute

// readExcerpt returns what the node of a configuration has stored, or nil for a new node. It changes nothing in the data directory.
func readExcerpt(ctx context.Context, cfg *config.Config) (*raftstore.Excerpt, error) {
	d := datadir.Dir{Path: cfg.String("node.data_dir")}
	info, err := os.Stat(d.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, d.Unusable(err)
	case !info.IsDir():
		return nil, d.Unusable(syscall.ENOTDIR)
	}
	waits := cfg.String("cluster.listen") != "off" && cluster.WaitsForPeers(cfg.String("cluster.discovery"), d.Path)
	excerpt, err := raftstore.ReadExcerpt(raftstore.Options{Dir: d.Path, Used: d.HasOpenedMetadata(), Wait: waits})
	switch {
	case err == nil:
		return excerpt, nil
	case errors.Is(err, fs.ErrPermission): // the advice of a start would give the directory to the wrong user
		return nil, &StartError{What: "cannot read the stored settings in " + d.Path + "; run the check as the node's user", Err: err, Code: ExitData}
	case !errors.Is(err, raftstore.ErrInUse):
		return nil, d.ExplainMetadataError(err)
	}
	if excerpt, err = fetchExcerpt(ctx, d); err != nil {
		what := "the node that uses " + d.Path + " does not report its stored settings; repeat the check when it has started, or when it has stopped"
		return nil, &StartError{What: what, Err: err, Code: ExitData}
	}
	return excerpt, nil
}

// fetchExcerpt asks a running node for a backup of its metadata, which every release has on its control socket.
func fetchExcerpt(ctx context.Context, d datadir.Dir) (*raftstore.Excerpt, error) {
	path, err := controlsocket.Path(d.Path)
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return controlsocket.Dial(ctx, path) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: excerptTimeout}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+ControlPath+"/backup", nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 1<<10)) // the status is enough
		return nil, fmt.Errorf("%s: %s", response.Status, strings.TrimSpace(string(text)))
	}
	return raftstore.ExcerptOfBackup(response.Body)
}
