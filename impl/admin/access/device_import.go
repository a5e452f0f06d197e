package access

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/password"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// An import first checks the whole file, then hashes all passwords, and only then stores the users. Hashing takes nearly
// all of the time, so an import that is canceled or interrupted has almost always changed nothing.

// askUserImport is the query for the progress of an import.
const askUserImport admin.Query[importQuery, api.DeviceUserImport] = "user_import"

// askUserImports is the query for the imports that a node remembers.
const askUserImports admin.Query[struct{}, []api.DeviceUserImport] = "user_imports"

const (
	rememberedImports = 16
	importBatchUsers  = 1000    // users in one command
	importBatchBytes  = 1 << 20 // bytes of names in one command
)

// FileErrors is the error for a file of users that has invalid lines.
type FileErrors struct{ api.DeviceUserFileErrors }

func (e *FileErrors) Error() string { return e.Message }

// UserImports manages the imports of device users. It is safe for concurrent use.
type UserImports struct{ access *Service }

// NewUserImports returns the UserImports that go with s.
func NewUserImports(s *Service) UserImports { return UserImports{s} }

// importState holds the imports of this node.
type importState struct {
	busy    atomic.Bool // a file is being checked or imported
	running sync.WaitGroup

	mu      sync.Mutex
	recent  []*userImport // guarded by mu; oldest first
	stopped bool          // guarded by mu
}

// userImport is one import.
type userImport struct {
	cancel context.CancelFunc
	hashed atomic.Int64
	ended  chan struct{} // closed when status is final

	mu     sync.Mutex
	status api.DeviceUserImport // guarded by mu, except for the constant Id
}

func (j *userImport) update(change func(*api.DeviceUserImport)) api.DeviceUserImport {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.status.Hashed = int(j.hashed.Load())
	change(&j.status)
	return j.status
}

// importRow is a user to store. Its credential has no hash yet if it has a password.
type importRow struct {
	credential raftstore.Credential
	password   string
	keepsFlag  bool // a user that exists keeps its superuser flag
}

// ImportOptions are the options of [UserImports.Start].
type ImportOptions struct {
	userfile.Options
	Scheme   *password.Scheme // if set, it describes the hashes in place of the options and the rows
	Existing api.ImportDeviceUsersParamsExisting
	DryRun   bool
	// Disconnect says whether the logins of the replaced users end. If it is nil, the import may replace nobody.
	Disconnect *bool
}

// Start checks a CSV or JSON file and, unless this is a dry run, starts to import it.
// Errors: *[FileErrors], BadParam, Forbidden, Quota, Conflict, Retryable.
func (u UserImports) Start(ctx context.Context, kind CredentialKind, file []byte, o ImportOptions) (api.DeviceUserImport, error) {
	_, status, err := u.start(ctx, kind, file, o)
	return status, err
}

// start implements Start. It returns no import after an error or a dry run.
func (u UserImports) start(ctx context.Context, kind CredentialKind, file []byte, o ImportOptions) (*userImport, api.DeviceUserImport, error) {
	s := u.access
	audit.Target(ctx, string(kind))
	if o.DryRun {
		audit.DryRun(ctx)
	} else if !admin.CatchUp(ctx, s.cluster.Store.Sync) {
		return nil, api.DeviceUserImport{}, admin.Fail(admin.Retryable, "the cluster has no leader, so users cannot be imported")
	}
	all := &s.imports
	if !all.busy.CompareAndSwap(false, true) {
		return nil, api.DeviceUserImport{}, admin.Refuse(admin.AlreadyRunning, "another import is running on node %s; try again when it has finished", s.cluster.NodeName())
	}
	mode := map[api.ImportDeviceUsersParamsExisting]raftstore.Existing{
		api.ExistingUserSkip: raftstore.SkipExisting, api.ExistingUserReplace: raftstore.ReplaceExisting,
	}[o.Existing]
	noSuperusers := raftstore.ExcludesSuperusers(ctx)
	o.Memory = 2 * membudget.Ceiling() // only one import runs at a time
	rows, status, err := s.checkUsers(kind, userfile.Parse(file, kind.fileKind(), o.Options), o.Scheme, mode, noSuperusers)
	if err == nil && status.Replacing > 0 && o.Disconnect == nil && !o.DryRun {
		err = admin.Fail(admin.BadParam, fmt.Sprintf("the file replaces the passwords of %d users, so choose what happens to their connected clients: "+
			"give disconnect=true or disconnect=false (in lacewing ctl, --disconnect or --keep-connections); nothing was imported", status.Replacing))
	}
	if s.RequirePlugin(ctx, kind) != nil {
		status.Warnings = append(status.Warnings, fmt.Sprintf("the plugin %s is not loaded, so these passwords are not checked yet; run: lacewing ctl plugins load %[1]s --all-nodes", kind))
	}
	if status.Total > status.Replacing && s.cluster.Store.ConfinesNewUsers(s.withNewUsersConfined(ctx, kind)) {
		status.Warnings = append(status.Warnings, "each new user without a list or a group starts confined, because lists are in use: "+confinedAdvice)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if err == nil && all.stopped {
		err = admin.Fail(admin.NodeDown, "the node is shutting down")
	}
	if err != nil || o.DryRun {
		all.busy.Store(false)
		return nil, status, err
	}
	status.Id, status.State = rand.Text(), api.UserImportHashing
	audit.Summarize(ctx, describeImport(kind, rows))
	audit.Change(ctx, nil, status)
	j, recordOutcome := &userImport{status: status, ended: make(chan struct{})}, audit.Continue(ctx)
	ctx, j.cancel = context.WithCancel(s.withNewUsersConfined(raftstore.WithReceipt(context.Background()), kind))
	if noSuperusers {
		ctx = raftstore.WithoutSuperusers(ctx)
	}
	if conv.Deref(o.Disconnect) {
		ctx = raftstore.WithRevocation(ctx, raftstore.RevokeLogins)
	}
	all.recent = append(all.recent[max(len(all.recent)-rememberedImports, 0):], j)
	all.running.Go(func() {
		defer close(j.ended)
		defer j.cancel()
		state, err := s.runImport(ctx, j, rows, s.cluster.Config().String(kind.hashKey()), mode)
		last := j.update(func(*api.DeviceUserImport) {})
		last.State, last.PendingNodes = state, s.cluster.ConfirmAccess(ctx)
		switch {
		case err != nil:
			last.Error = fmt.Sprintf("%v; %d of %d users were stored", err, last.Stored, last.Total)
			s.cluster.Log.Error("import of device users failed", "id", last.Id, "err", last.Error)
			err = errors.New(last.Error)
		case state == api.UserImportCanceled:
			err = errors.New("the import was canceled; nothing was imported")
		}
		recordOutcome(last, err) // before the caller can see that the import has ended
		all.busy.Store(false)
		j.update(func(st *api.DeviceUserImport) {
			st.State, st.Error, st.PendingNodes = last.State, last.Error, last.PendingNodes
		})
	})
	return j, status, nil
}

// describeImport returns the kind and as many names as an audit entry holds.
func describeImport(kind CredentialKind, rows []importRow) string {
	text := []byte(kind)
	for i := 0; i < len(rows) && len(text) <= audit.MaxValue; i++ {
		text = append(append(text, ' '), rows[i].credential.ID...)
	}
	return string(text)
}

// Import is like Start, but returns when the import has ended. An import that has not stored all users is an error.
func (u UserImports) Import(ctx context.Context, kind CredentialKind, file []byte, o ImportOptions) (api.DeviceUserImport, error) {
	j, status, err := u.start(ctx, kind, file, o)
	if j == nil {
		return status, err
	}
	select {
	case <-j.ended:
	case <-ctx.Done():
		return status, ctx.Err()
	}
	status = j.update(func(*api.DeviceUserImport) {})
	admin.NotePending(ctx, status.PendingNodes)
	admin.WarnPending(ctx, status.PendingNodes)
	if status.State != api.UserImportDone {
		reason := cmp.Or(status.Error, "it was canceled")
		return status, &admin.Error{Kind: admin.Retryable, Code: admin.Unavailable, Message: "the import has failed: " + reason}
	}
	return status, nil
}

// checkUsers converts the rows of a file, and checks them against the existing users.
func (s *Service) checkUsers(kind CredentialKind, f *userfile.File, scheme *password.Scheme, mode raftstore.Existing, noSuperusers bool) (rows []importRow, status api.DeviceUserImport, err error) {
	status = api.DeviceUserImport{Node: s.cluster.NodeName(), State: api.UserImportChecked, Warnings: append([]string{}, f.Warnings...)}
	view, file := s.cluster.Store.View(), s.directoryOf(kind).file
	rows = make([]importRow, 0, len(f.Users))
	for _, u := range f.Users {
		c, err := importedCredential(string(kind), &u, scheme)
		c.Superuser = u.Superuser
		err = cmp.Or(err, checkTenantPrefix(view, u.Name))
		old, exists := view.Credential(string(kind), u.Name)
		switch {
		case err != nil:
			f.Fail(u.Line, "%s", strings.TrimPrefix(err.Error(), raftstore.ErrInvalid.Error()+": "))
		case file.has(u.Name) && mode == raftstore.SkipExisting:
			status.Skipped++
		case file.has(u.Name):
			f.Fail(u.Line, "%v", file.refuse(u.Name))
		case exists && mode == raftstore.FailIfExisting:
			f.Fail(u.Line, "%s already exists; choose whether to skip or replace existing users", kind.describe(u.Name))
		case exists && mode == raftstore.SkipExisting:
			status.Skipped++
		case noSuperusers && (u.Superuser || old.Superuser):
			return nil, status, admin.Fail(admin.Forbidden, fmt.Sprintf("line %d: the role provisioner cannot create or replace a superuser; nothing was imported", u.Line))
		default:
			rows = append(rows, importRow{c, u.Password, !f.StatesSuperusers && !noSuperusers})
			if exists {
				status.Replacing++
			}
		}
	}
	if f.ErrorCount > 0 {
		e := &FileErrors{api.DeviceUserFileErrors{Total: f.ErrorCount, Message: "the file has an error; nothing was imported"}}
		if f.ErrorCount > 1 {
			e.Message = fmt.Sprintf("the file has %d errors; nothing was imported", f.ErrorCount)
		}
		for _, line := range f.Errors {
			e.Errors = append(e.Errors, api.DeviceUserFileError{Line: line.Line, Message: line.Message})
		}
		slices.SortStableFunc(e.Errors, func(a, b api.DeviceUserFileError) int { return cmp.Compare(a.Line, b.Line) })
		return nil, status, e
	}
	status.Total = len(rows)
	if added, room := status.Total-status.Replacing, s.cluster.Store.CredentialRoom(); added > room {
		return nil, status, admin.Fail(admin.Quota, fmt.Sprintf("the file has %d new users, but the cluster has room for only %d more within its limit of %d; nothing was imported",
			added, max(room, 0), s.cluster.Store.CredentialLimit()))
	}
	return rows, status, nil
}

// importedCredential returns the credential of a row. For a plain password, it has only its kind and ID.
func importedCredential(kind string, u *userfile.User, scheme *password.Scheme) (raftstore.Credential, error) {
	c := raftstore.Credential{Kind: kind, ID: u.Name}
	if err := raftstore.CheckCredentialID(u.Name); err != nil {
		return c, err
	}
	if scheme != nil && (scheme.Name == "plain" || !strings.HasPrefix(u.Hash, "$")) {
		return credentialOfScheme(kind, u, *scheme)
	}
	if strings.HasPrefix(u.Password, "$") && u.Algorithm != "plain" {
		if _, err := raftstore.ParseCredential(kind, u.Name, u.Password); err == nil {
			return c, errors.New("the password is a hash; put hashes into password_hash")
		}
	}
	switch {
	case u.Password != "" && u.Algorithm != "" && u.Algorithm != "plain":
		return c, errors.New("there is an algorithm, so the password is probably a hash; put hashes into password_hash")
	case u.Password != "":
		return c, nil
	case strings.HasPrefix(u.Hash, "$"):
		return raftstore.ParseCredential(kind, u.Name, u.Hash)
	}
	algorithm := u.Algorithm
	if algorithm == "sha1" {
		algorithm = "sha"
	}
	if !slices.Contains([]string{"md5", "sha", "sha224", "sha256", "sha384", "sha512"}, algorithm) {
		return c, errors.New("the hash does not name its algorithm; choose one of md5, sha1, sha224, sha256, sha384 and sha512")
	}
	if u.SaltPosition == "suffix" {
		algorithm += "-suffix"
	}
	sum, err := hex.DecodeString(u.Hash)
	if err == nil {
		c, err = raftstore.ForeignCredential(kind, u.Name, raftstore.Foreign{Algo: algorithm, Salt: []byte(u.Salt), Sum: sum})
	}
	if err != nil {
		return c, fmt.Errorf("the password_hash is not a hexadecimal %s digest, or its salt is too long", u.Algorithm)
	}
	return c, nil
}

// credentialOfScheme is importedCredential for a hash as EMQX stores it. If that contains the password itself, it sets u.Password.
func credentialOfScheme(kind string, u *userfile.User, scheme password.Scheme) (raftstore.Credential, error) {
	h := scheme.Parse(u.Hash, u.Salt)
	if h.Algo == "plain" && len(h.Sum) > 0 {
		u.Password = string(h.Sum)
		return raftstore.Credential{Kind: kind, ID: u.Name}, nil
	}
	c, err := raftstore.ForeignCredential(kind, u.Name, raftstore.Foreign(h))
	if err != nil {
		return c, fmt.Errorf("the password_hash and the salt do not fit the algorithm %s", cmp.Or(scheme.Name, "sha256"))
	}
	return c, nil
}

// runImport hashes and stores the rows, and returns the final state.
func (s *Service) runImport(ctx context.Context, j *userImport, rows []importRow, algorithm string, mode raftstore.Existing) (api.DeviceUserImportState, error) {
	if err := j.hashPasswords(ctx, rows, algorithm); err != nil {
		return api.UserImportFailed, err
	}
	status := j.update(func(st *api.DeviceUserImport) {
		if ctx.Err() == nil {
			st.State = api.UserImportStoring
		}
	})
	if status.State != api.UserImportStoring {
		return api.UserImportCanceled, nil
	}
	// A batch of adjacent names changes only a small part of the table, on every node and at every start.
	slices.SortFunc(rows, func(a, b importRow) int { return strings.Compare(a.credential.ID, b.credential.ID) })
	for len(rows) > 0 {
		var batch []raftstore.Credential
		view := s.cluster.Store.View() // hashing takes long, and a user may have been demoted meanwhile
		for size := 0; len(rows) > 0 && len(batch) < importBatchUsers && size < importBatchBytes; rows = rows[1:] {
			c := rows[0].credential
			old, exists := view.Credential(c.Kind, c.ID)
			c.HasOlderLogins = exists
			if rows[0].keepsFlag {
				c.Superuser = old.Superuser
			}
			batch, size = append(batch, c), size+len(c.ID)
		}
		switch err := s.cluster.Store.PutCredentials(ctx, batch, mode); {
		case errors.Is(err, raftstore.ErrExists):
			return api.UserImportFailed, errors.New("a user in the file was added by someone else during the import")
		case err != nil:
			return api.UserImportFailed, err
		}
		j.update(func(st *api.DeviceUserImport) { st.Stored += len(batch) })
	}
	return api.UserImportDone, nil
}

// hashPasswords completes the credentials of the rows that have a password, until ctx is done. It leaves half of the
// CPUs to the clients.
func (j *userImport) hashPasswords(ctx context.Context, rows []importRow, algorithm string) error {
	var next atomic.Int64
	var workers sync.WaitGroup
	errs := make([]error, max(runtime.GOMAXPROCS(0)/2, 1))
	for w := range errs {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(rows) && ctx.Err() == nil && errs[w] == nil; i = int(next.Add(1)) - 1 {
				if r := &rows[i]; r.password != "" {
					was := r.credential
					r.credential, errs[w] = raftstore.NewCredential(was.Kind, was.ID, algorithm, r.password)
					r.credential.Superuser = was.Superuser
				}
				j.hashed.Add(1)
			}
		})
	}
	workers.Wait()
	return errors.Join(errs...)
}

// importQuery asks for the progress of an import, and optionally cancels it.
type importQuery struct {
	ID     string
	Cancel bool
}

// answerUserImports registers the queries with which any node finds the imports of this one.
func (s *Service) answerUserImports(q admin.Queries) {
	askUserImports.Answer(q, func(context.Context, struct{}) (all []api.DeviceUserImport, _ error) {
		s.imports.mu.Lock()
		defer s.imports.mu.Unlock()
		for _, j := range s.imports.recent {
			all = append(all, j.update(func(*api.DeviceUserImport) {}))
		}
		return all, nil
	})
	askUserImport.Answer(q, func(_ context.Context, q importQuery) (api.DeviceUserImport, error) {
		s.imports.mu.Lock()
		defer s.imports.mu.Unlock()
		for _, j := range s.imports.recent {
			if j.status.Id == q.ID {
				return j.update(func(st *api.DeviceUserImport) {
					if q.Cancel && st.State == api.UserImportHashing {
						st.State = api.UserImportCanceled
						j.cancel()
					}
				}), nil
			}
		}
		return api.DeviceUserImport{}, nil
	})
}

// List returns the running and recent imports of all nodes.
func (u UserImports) List(ctx context.Context) ([]api.DeviceUserImport, error) {
	return admin.Collect(ctx, u.access.cluster, askUserImports)
}

// Progress returns the progress of an import on any node. With cancel, it first cancels the import if that has
// stored nothing yet. Errors: *[MissingError], NodeDown.
func (u UserImports) Progress(ctx context.Context, id string, cancel bool) (api.DeviceUserImport, error) {
	s := u.access
	ask := askUserImport.With(importQuery{id, cancel})
	if own, err := ask(ctx, s.cluster.Local); err != nil || own.Id != "" {
		return own, err
	}
	found, silent := admin.Confirm(ctx, s.cluster.Peers(), ask)
	if i := slices.IndexFunc(found, func(j api.DeviceUserImport) bool { return j.Id != "" }); i >= 0 {
		return found[i], nil
	}
	if len(silent) > 0 {
		return api.DeviceUserImport{}, admin.FailOn(admin.NodeDown, strings.Join(silent, ", "), "the import may be on a node that is not responding")
	}
	return api.DeviceUserImport{}, admin.NotFound("the import does not exist, or its node has restarted")
}

// stopUserImports ends the running import and prevents new ones.
func (s *Service) stopUserImports() {
	s.imports.mu.Lock()
	s.imports.stopped = true
	for _, j := range s.imports.recent {
		j.cancel()
	}
	s.imports.mu.Unlock()
	s.imports.running.Wait()
}
