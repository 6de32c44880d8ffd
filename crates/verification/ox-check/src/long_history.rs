//! Checks that the checker handles a history as long as those of the longest tests.

use crate::history::EventKind;
use crate::request::{CreateMode, Request};
use crate::testing::{
    HistoryBuilder, create_request, create_request_with_mode, delete_request, get_children_request,
    get_data_request, set_data_request, with_watch,
};

#[test]
fn history_of_100k_operations_passes() {
    let mut builder = HistoryBuilder::new();
    let connections: Vec<_> = (1..=20).map(|session| builder.connect(session)).collect();
    let watcher = connections[0];
    builder.write(watcher, create_request("/w"));
    for parent_path in 0..100 {
        builder.write(watcher, create_request(&format!("/f{parent_path}")));
    }
    let recursive = true;
    let path = "/w".into();
    builder.read(watcher, Request::AddWatch { path, recursive });
    let mut operations = 0;
    for round in 0_usize.. {
        let connection = connections[round % 20];
        let parent_path = format!("/f{}", round % 100);
        let name = format!("{parent_path}/n{round}");
        match round % 8 {
            0 => {
                builder.write(
                    connection,
                    create_request_with_mode(&name, CreateMode::Persistent),
                );
            }
            1 => {
                builder.write(
                    connection,
                    delete_request(&format!("/f{}/n{}", round % 100 - 1, round - 1)),
                );
            }
            2 => drop(builder.write(
                connection,
                Request::Multi(vec![
                    create_request(&name),
                    set_data_request(&name, "1"),
                    delete_request(&name),
                ]),
            )),
            3 => {
                let path = parent_path.as_str().into();
                builder.read(connection, Request::Sync { path });
                operations += 1;
                builder.read(connection, get_data_request(&parent_path));
            }
            4 => {
                builder.read(connection, with_watch(get_children_request("/w")));
            }
            5 => {
                let write = builder.send(connection, set_data_request("/w", &name));
                builder.commit_write(write);
                builder.record_watch_event(watcher, EventKind::DataChanged, "/w");
                builder.respond_to_write(write);
            }
            _ => {
                builder.write(connection, set_data_request(&parent_path, &name));
            }
        }
        operations += 1;
        if 100_000 <= operations {
            break;
        }
    }
    builder.record_logs(3);
    builder.assert_valid();
}
