package imports

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
	"github.com/lacewing-mqtt/lacewing/plugins/authusername"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file imports the users of [config.UserImportKey]. A cluster considers each pair of a name and a hash once, whichever node has it in
// its file. One command stores users together with their receipts, so neither a crash nor another node can repeat a write.

// usersPerCommand limits the size of that command.
const usersPerCommand = 1000

// userFileTaken identifies the receipt for the end of a file.
var userFileTaken = identify("user file", "")

// A UserFile has the users of a file.
type UserFile []fileUser

type fileUser struct {
	raftstore.Credential
	line identity // of the name, the hash and the superuser flag
}

// ReadUserFile reads a file of usernames and password hashes.
func ReadUserFile(path string) (UserFile, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", config.UserImportKey, err)
	}
	return ParseUserFile(path, data)
}

// ParseUserFile is like [ReadUserFile] for the content of the named file.
func ParseUserFile(name string, data []byte) (UserFile, error) {
	var empty bytes.Buffer
	_ = userfile.WriteCSV(&empty, userfile.Usernames, slices.Values([]userfile.User{})) // a buffer never fails
	users := UserFile{}
	if bytes.Equal(data, empty.Bytes()) { // a password file may have no users, which Parse takes for a mistake
		return users, nil
	}
	f := userfile.Parse(data, userfile.Usernames, userfile.Options{})
	for _, u := range f.Users {
		c, err := raftstore.ParseCredential(authusername.Kind, u.Name, u.Hash)
		if errors.Join(err, raftstore.CheckCredentialID(u.Name)) != nil {
			f.Fail(u.Line, "expected a username, and a password_hash that names its algorithm")
		}
		c.Superuser = u.Superuser
		users = append(users, fileUser{c, identify("user file line", fmt.Sprintf("%q %q %t", u.Name, u.Hash, u.Superuser))})
	}
	if f.ErrorCount > 0 {
		return nil, fmt.Errorf("%s:%d: %s", name, f.Errors[0].Line, f.Errors[0].Message)
	}
	return users, nil
}

// HasTakenUsers reports whether the cluster has imported a file to its end, and has seen all of the given users.
func (im *Service) HasTakenUsers(users UserFile) bool {
	in := im.intake
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ledger.read(in.store.View())
	return in.ledger.has(userFileTaken) && !slices.ContainsFunc(users, func(u fileUser) bool { return !in.ledger.has(u.line) })
}

// TakeUsers imports the users that the cluster has not seen. It returns how many it has stored. It skips those that were changed or
// deleted since an earlier line with their name.
func (im *Service) TakeUsers(ctx context.Context, users UserFile) (count int, err error) {
	in := im.intake
	in.mu.Lock()
	defer in.mu.Unlock()
	for part := range slices.Chunk(users, usersPerCommand) {
		var done userPlan
		read := func(v raftstore.View) userPlan { return in.planUsers(v, part) }
		err := raftstore.Update(ctx, in.store, read, func(ctx context.Context, p userPlan) error {
			if done = p; len(p.receipts) == 0 {
				return nil
			}
			return in.store.ImportCredentials(ctx, p.users, p.receipts)
		})
		if err != nil {
			return count, fmt.Errorf("store the users of %s: %w", config.UserImportKey, err)
		}
		count += len(done.users)
	}
	if in.ledger.has(userFileTaken) {
		return count, nil
	}
	return count, in.store.AddReceipts(ctx, slices.Concat(userFileTaken[:], present[:], present[:]))
}

// userPlan is what one command stores.
type userPlan struct {
	users    []raftstore.Credential
	receipts []byte
}

// planUsers returns what remains to be done for some users. in.mu is held.
func (in *intake) planUsers(v raftstore.View, users UserFile) (p userPlan) {
	in.ledger.read(v)
	for _, u := range users {
		if in.ledger.has(u.line) {
			continue
		}
		p.receipts = append(p.receipts, slices.Concat(u.line[:], present[:], present[:])...)
		name := identifyFileUser(u.ID)
		if stored, exists := v.Credential(u.Kind, u.ID); in.ledger.has(name) && !(exists && in.ledger.isAsImported(stored)) {
			continue
		}
		source, here := fingerprintOf(u.line[:]), userMark(u.Superuser, u.Salt)
		p.users, p.receipts = append(p.users, u.Credential), append(p.receipts, slices.Concat(name[:], source[:], here[:])...)
	}
	return p
}

func identifyFileUser(name string) identity { return identify("user file name", name) }

// isAsImported reports whether a stored user comes from a file, and nobody has changed it since.
func (l *ledger) isAsImported(stored raftstore.Credential) bool {
	r, wasImported := l.receipts[identifyFileUser(stored.ID)]
	return wasImported && r.here == userMark(stored.Superuser, stored.Salt)
}

// ListImportedUsers returns the names of the stored users that come from a file, and that nobody has changed since.
func ListImportedUsers(v raftstore.View) (names []string) {
	var l ledger
	v.EachCredential(authusername.Kind, "", func(stored raftstore.Credential) bool {
		if l.receipts == nil { // there may be many receipts, and no user
			l.read(v)
		}
		if l.isAsImported(stored) {
			names = append(names, stored.ID)
		}
		return true
	})
	return names
}

// Compare returns the users of the file that are not stored as it has them, and those of [ListImportedUsers] that it lacks.
func (users UserFile) Compare(v raftstore.View) (skipped, extra []string) {
	var l ledger
	l.read(v)
	isInFile := make(map[string]bool, len(users))
	for _, u := range users {
		isInFile[u.ID] = true
		stored, exists := v.Credential(u.Kind, u.ID)
		isOfLine := l.isAsImported(stored) && l.receipts[identifyFileUser(u.ID)].source == fingerprintOf(u.line[:]) // a login may have renewed the hash
		isEqual := stored.Hash == u.Hash && stored.Superuser == u.Superuser
		if !exists || !isOfLine && !isEqual {
			skipped = append(skipped, u.ID)
		}
	}
	return skipped, slices.DeleteFunc(ListImportedUsers(v), func(name string) bool { return isInFile[name] })
}
