package mosquitto

import (
	"io/fs"
	"os"
)

// minMappedSize is the size from which a node maps mosquitto.db into memory instead of reading it. The kernel then loads the payloads
// while they are imported, and drops them when memory is short.
const minMappedSize = 4 << 20

// A mappedFile stays mapped until the process ends, because any loaded configuration may refer to it.
type mappedFile struct {
	info fs.FileInfo
	data []byte
}

// readDatabase returns the content of a mosquitto.db, which the caller must not change.
func (r *reader) readDatabase(path string, info fs.FileInfo) ([]byte, error) {
	if r.start == nil || !info.Mode().IsRegular() || info.Size() < minMappedSize || info.Size() > maxDB {
		return readFile(path, maxDB)
	}
	m := &r.start.database
	if m.info != nil && os.SameFile(m.info, info) && m.info.Size() == info.Size() && m.info.ModTime().Equal(info.ModTime()) {
		return m.data, nil
	}
	data, err := mapFile(path)
	if err != nil { // not every file system can map a file
		return readFile(path, maxDB)
	}
	*m = mappedFile{info, data}
	return data, nil
}

// ReleaseDatabase takes the content of mosquitto.db out of the process's resident memory.
func (d *Deployment) ReleaseDatabase() {
	d.mu.Lock()
	defer d.mu.Unlock()
	dropPages(d.database.data)
}
