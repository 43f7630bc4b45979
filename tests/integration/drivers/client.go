// An application on pgx. lib/features/drivers.py describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

const pause = 50 * time.Millisecond

func commit(conn *pgx.Conn, n int64, deadline time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "INSERT INTO t VALUES ($1)", n)
		return err
	})
}

func commitUntilError(n *int64, deadline time.Duration) error {
	// A deadline here would be shared by all hosts, whereas connect_timeout applies to each.
	conn, err := pgx.Connect(context.Background(), os.Args[1])
	if err != nil {
		return err
	}
	defer conn.Close(context.Background())
	for {
		*n++
		if err := commit(conn, *n, deadline); err != nil {
			return err
		}
		fmt.Println("commit", time.Now().UnixMilli(), *n)
		time.Sleep(pause)
	}
}

func main() {
	n, err := strconv.ParseInt(os.Args[2], 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	deadline, err := time.ParseDuration(os.Args[3] + "s")
	if err != nil {
		log.Fatal(err)
	}
	for {
		err := commitUntilError(&n, deadline)
		fmt.Println("error", time.Now().UnixMilli(), strings.Join(strings.Fields(err.Error()), " "))
		time.Sleep(pause)
	}
}
