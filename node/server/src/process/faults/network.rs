//! A transport that applies [`LinkFault`]s to what it dials and sends. Accepted streams are plain.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_client::{BoxStream, Datagrams, Listener, Transport};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{Faults, LinkFault};

/// After each delay a slow stream takes writes for this long, so that it keeps its throughput.
const OPEN_TIME: Duration = Duration::from_millis(5);

pub(super) struct FaultyTransport {
    pub(super) inner: Arc<dyn Transport>,
    pub(super) faults: watch::Receiver<Faults>,
}

/// The faults of the link to one peer.
#[derive(Clone)]
struct Link {
    peer: String,
    faults: watch::Receiver<Faults>,
}

impl Link {
    fn fault(&self) -> LinkFault {
        self.faults.borrow().link(&self.peer)
    }

    async fn until_not(mut self, is_cut: fn(LinkFault) -> bool) {
        let healed = self
            .faults
            .wait_for(|faults| !is_cut(faults.link(&self.peer)));
        // Without the switch the process is ending.
        if healed.await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Transport for FaultyTransport {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        self.inner.listen(address)
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move {
            let link = Link {
                peer: address.to_owned(),
                faults: self.faults.clone(),
            };
            link.clone()
                .until_not(|fault| fault.cuts_output || fault.cuts_input)
                .await;
            Ok(Box::new(FaultyStream {
                inner: self.inner.connect(address).await?,
                link,
                read_wait: None,
                write_wait: None,
                open_until: Instant::now(),
            }) as BoxStream)
        })
    }

    fn connect_privately<'a>(
        &'a self,
        address: &'a str,
    ) -> BoxFuture<'a, io::Result<Option<BoxStream>>> {
        self.inner.connect_privately(address)
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        Box::pin(async move {
            let inner = self.inner.bind_datagrams(address).await?.into();
            let faults = self.faults.clone();
            Ok(Box::new(FaultyDatagrams { inner, faults }) as Box<dyn Datagrams>)
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        self.inner.resolve(address)
    }
}

struct FaultyStream {
    inner: BoxStream,
    link: Link,
    read_wait: Option<BoxFuture<'static, ()>>,
    write_wait: Option<BoxFuture<'static, ()>>,
    open_until: Instant,
}

impl FaultyStream {
    fn poll_may_write(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.write_wait.is_none() {
            let fault = self.link.fault();
            let is_delayed = fault.delay_millis > 0 && Instant::now() >= self.open_until;
            if !fault.cuts_output && !is_delayed {
                return Poll::Ready(());
            }
            let link = self.link.clone();
            self.write_wait = Some(Box::pin(async move {
                sleep(delay(fault)).await;
                link.until_not(|fault| fault.cuts_output).await;
            }));
        }
        ready!(poll_end(&mut self.write_wait, context));
        self.open_until = Instant::now() + OPEN_TIME;
        Poll::Ready(())
    }
}

fn delay(fault: LinkFault) -> Duration {
    Duration::from_millis(fault.delay_millis.into())
}

fn poll_end(wait: &mut Option<BoxFuture<'static, ()>>, context: &mut Context<'_>) -> Poll<()> {
    if let Some(waiting) = wait {
        ready!(waiting.as_mut().poll(context));
    }
    *wait = None;
    Poll::Ready(())
}

impl AsyncRead for FaultyStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.read_wait.is_none() && self.link.fault().cuts_input {
            let healed = self.link.clone().until_not(|fault| fault.cuts_input);
            self.read_wait = Some(Box::pin(healed));
        }
        ready!(poll_end(&mut self.read_wait, context));
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl AsyncWrite for FaultyStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_may_write(context));
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_may_write(context));
        Pin::new(&mut self.inner).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

struct FaultyDatagrams {
    inner: Arc<dyn Datagrams>,
    faults: watch::Receiver<Faults>,
}

impl Datagrams for FaultyDatagrams {
    fn try_send_to(&self, datagram: &[u8], target: SocketAddr) -> io::Result<usize> {
        let fault = self.faults.borrow().link(&target.to_string());
        if fault.cuts_output {
            return Ok(datagram.len());
        }
        if fault.delay_millis == 0 {
            return self.inner.try_send_to(datagram, target);
        }
        let (inner, late) = (Arc::clone(&self.inner), datagram.to_vec());
        tokio::spawn(async move {
            sleep(delay(fault)).await;
            // A datagram may be lost.
            drop(inner.try_send_to(&late, target));
        });
        Ok(datagram.len())
    }

    fn receive_from<'a>(
        &'a self,
        buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        self.inner.receive_from(buffer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }
}
