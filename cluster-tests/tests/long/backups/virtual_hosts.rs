//! A bucket in the host name of a custom endpoint. No such name resolves, so a proxy receives the request.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc;
use std::thread;

use crate::driver::program;

#[test]
fn a_request_names_the_bucket_in_its_host_and_not_in_its_path() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = format!("http://{}", listener.local_addr().unwrap());
    let (sender, received) = mpsc::channel();
    thread::spawn(move || {
        let body = "<Error><Code>NoSuchBucket</Code></Error>";
        let headers = format!("connection: close\r\ncontent-length: {}", body.len());
        let reply = format!("HTTP/1.1 404 Not Found\r\n{headers}\r\n\r\n{body}");
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            drop(sender.send(head));
            stream.write_all(reply.as_bytes()).unwrap();
        }
    });
    let kelp = program().with_variables(&[
        ("AWS_ENDPOINT_URL", "http://s3.invalid:9000"),
        ("AWS_S3_ADDRESSING_STYLE", "virtual"),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
        ("HTTP_PROXY", &proxy),
    ]);
    let run = kelp.run("backup list s3://shop/nightly");
    assert!(run.text().contains("create the bucket"), "{run:?}");

    let head = received.recv().unwrap();
    assert!(
        head[0].starts_with("GET http://shop.s3.invalid:9000/?"),
        "{head:?}"
    );
    assert!(
        head.iter().any(|line| line == "host: shop.s3.invalid:9000"),
        "{head:?}"
    );
}
