package sink

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
)

// mysqlSchema is the schema that a parameter names, or the default one if it is empty.
const mysqlSchema = "COALESCE(NULLIF(?, ''), DATABASE())"

// inspect also updates db.columns.
func (db *mySQL) inspect(ctx context.Context) (found risk) {
	name := db.targetName()
	if len(name) == 0 {
		return found
	}
	schema, object := strings.Join(name[:len(name)-1], ""), name[len(name)-1]
	if table, err := db.readTable(ctx, schema, object); err == nil {
		db.markJSONColumns(ctx, schema, object, table)
		db.columns = db.findParameterColumns(table)
		if in := db.parseInsert(); in.table != "" {
			found = in.findTimeInKey(table.keys)
		}
	}
	found.warning = cmp.Or(db.checkStrictness(ctx, schema, object), found.warning)
	return found
}

// mysqlTable is what the catalog says about a table. The names of columns are in lower case.
type mysqlTable struct {
	columns []string // those that an INSERT without a column list fills
	types   map[string]mysqlColumn
	keys    []keyColumn
}

// mysqlColumns returns a row for each column and each unique key that it is part of. It takes the schema and the table twice, because the
// server would otherwise open every table.
const mysqlColumns = `SELECT LOWER(c.column_name), COALESCE(k.index_name, ''), c.extra LIKE '%invisible%',
	IF(c.extra LIKE '%auto_increment%', '` + serialDefault + `', COALESCE(c.column_default, '')), c.data_type IN ('datetime', 'timestamp', 'time'),
	c.data_type, c.column_type, COALESCE(c.character_maximum_length, 0)
FROM information_schema.columns c LEFT JOIN (SELECT DISTINCT index_name, column_name FROM information_schema.statistics
	WHERE table_schema = ` + mysqlSchema + ` AND table_name = ? AND non_unique = 0) k ON k.column_name = c.column_name
WHERE c.table_schema = ` + mysqlSchema + ` AND c.table_name = ? ORDER BY c.ordinal_position, 2`

func (db *mySQL) readTable(ctx context.Context, schema, name string) (mysqlTable, error) {
	table := mysqlTable{types: map[string]mysqlColumn{}}
	rows, err := db.pool.QueryContext(ctx, mysqlColumns, schema, name, schema, name)
	if err != nil {
		return table, err
	}
	defer rows.Close()
	for rows.Next() {
		var c keyColumn
		var isInvisible bool
		var dataType, definition string
		var length int64
		if err := rows.Scan(&c.name, &c.key, &isInvisible, &c.byDefault, &c.isTime, &dataType, &definition, &length); err != nil {
			return table, err
		}
		if !isInvisible && !slices.Contains(table.columns, c.name) {
			table.columns = append(table.columns, c.name)
		}
		c.position, table.types[c.name] = slices.Index(table.columns, c.name), newMySQLColumn(dataType, definition, length)
		if c.key != "" {
			table.keys = append(table.keys, c)
		}
	}
	return table, rows.Err()
}

// markJSONColumns finds the JSON columns of MariaDB, which are text columns with a check. The query fails in MySQL, which has a type for them.
func (db *mySQL) markJSONColumns(ctx context.Context, schema, name string, table mysqlTable) {
	rows, err := db.pool.QueryContext(ctx, "SELECT LOWER(check_clause) FROM information_schema.check_constraints WHERE constraint_schema = "+mysqlSchema+" AND table_name = ?", schema, name)
	if err != nil {
		return
	}
	defer rows.Close()
	for clause := ""; rows.Next() && rows.Scan(&clause) == nil; {
		argument, isJSON := strings.CutPrefix(clause, "json_valid(")
		if column := strings.Trim(argument, "`\")"); isJSON && table.types[column].kind == mysqlText {
			table.types[column] = mysqlColumn{kind: mysqlJSON}
		}
	}
}

// findParameterColumns returns, by their positions, the columns of the parameters that are the whole value of one, either in the list of
// an INSERT or as in "name = ${value}".
func (s *statement) findParameterColumns(table mysqlTable) map[int]mysqlColumn {
	// In this copy, each parameter has its own name, by which it is found again in the parts of the INSERT.
	named, positions := statement{dialect: s.dialect, pieces: s.tokens()}, map[string]int{}
	found, all := map[int]mysqlColumn{}, named.pieces
	for i, p := range all {
		if p.Parameter == "" {
			continue
		}
		n := len(positions)
		all[i].Parameter = strconv.Itoa(n)
		positions[all[i].Parameter] = n
		endsValue := i+1 == len(all) || slices.Contains([]string{",", ")", "where", "and", "or", "on", "order", "limit"}, all[i+1].Word)
		if i >= 2 && all[i-1].Word == "=" && endsValue {
			found[n] = table.types[identifier(all[i-2].Text)]
		}
	}
	in := named.parseInsert()
	if in.columns == nil {
		in.columns = table.columns
	}
	for _, row := range in.rows {
		for i, value := range row[:min(len(row), len(in.columns))] {
			hasAlias := len(value) == 2 || len(value) == 3 && value[1].Word == "as"
			if (len(value) == 1 || hasAlias) && value[0].Parameter != "" {
				found[positions[value[0].Parameter]] = table.types[in.columns[i]]
			}
		}
	}
	return found
}

// checkStrictness returns a warning for a procedure, or for a trigger of a table, that is not strict. Each runs in the SQL mode in which it
// was created.
func (db *mySQL) checkStrictness(ctx context.Context, schema, name string) string {
	query := "SELECT CONCAT('trigger ', trigger_name) FROM information_schema.triggers WHERE event_object_schema = " + mysqlSchema + " AND event_object_table = ?"
	if db.mayEndTransaction() {
		query = "SELECT CONCAT('procedure ', routine_name) FROM information_schema.routines WHERE routine_schema = " + mysqlSchema + " AND routine_name = ?"
	}
	var what string
	if db.pool.QueryRowContext(ctx, query+" AND sql_mode NOT LIKE '%STRICT%' LIMIT 1", schema, name).Scan(&what) != nil {
		return ""
	}
	return "the " + what + " was created without strict mode, so it can store 0 or a shortened text in place of a value; " +
		"create it again in a session whose sql_mode has STRICT_ALL_TABLES"
}
