//! The replaced functions, for Linux on x86-64.

use std::arch::asm;
use std::ffi::{c_int, c_uint, c_void};
use std::sync::atomic::Ordering;

use crate::{NOW_NANOS, STATE, TAKEN_OVER};

/// Where the monotonic clock starts: anything but zero, from which some programs subtract.
const MONOTONIC_START_SECONDS: i64 = 1_000;

/// Where the wall clock starts: a plausible date.
const WALL_START_SECONDS: i64 = 1_800_000_000;

/// Numbers of system calls on x86-64 Linux; there a C `long` is as wide as a pointer.
const GETRANDOM: isize = 318;
const CLOCK_GETTIME: isize = 228;

fn taken_over() -> bool {
    TAKEN_OVER.load(Ordering::Relaxed)
}

/// The next number of the generator (`SplitMix64`).
fn next_number() -> u64 {
    const STEP: u64 = 0x9E37_79B9_7F4A_7C15;
    let state = STATE.fetch_add(STEP, Ordering::Relaxed).wrapping_add(STEP);
    let mut mixed = (state ^ (state >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

/// Fills `length` bytes from the generator.
///
/// # Safety
/// `out` points to `length` bytes that may be written.
unsafe fn fill(out: *mut c_void, length: usize) {
    let out = out.cast::<u8>();
    for start in (0..length).step_by(8) {
        let bytes = next_number().to_le_bytes();
        let count = (length - start).min(8);
        // SAFETY: `start + count <= length`, which the caller vouches for; the two do not overlap.
        unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr(), out.add(start), count) };
    }
}

/// Makes a raw system call. Errors are returned as negative numbers.
///
/// # Safety
/// The arguments are right for the system call `number`.
unsafe fn enter_kernel(number: isize, arguments: [isize; 6]) -> isize {
    let [first, second, third, fourth, fifth, sixth] = arguments;
    let result;
    // SAFETY: the instruction follows the kernel's convention, which keeps all registers but the
    // three named as outputs; the caller vouches for the rest.
    unsafe {
        asm!(
            "syscall",
            inlateout("rax") number => result,
            in("rdi") first,
            in("rsi") second,
            in("rdx") third,
            in("r10") fourth,
            in("r8") fifth,
            in("r9") sixth,
            lateout("rcx") _,
            lateout("r11") _,
            options(nostack)
        );
    }
    result
}

/// A C `int` as an argument of a system call.
fn argument(value: c_int) -> isize {
    isize::try_from(value).unwrap_or(-1)
}

/// Converts a raw system call result to the C convention of -1 and `errno`.
fn answer(result: isize) -> isize {
    if !(-4095..0).contains(&result) {
        return result;
    }
    let errno = c_int::try_from(-result).unwrap_or(libc::EINVAL);
    // SAFETY: the C library's pointer to this thread's error number is always valid.
    unsafe { *libc::__errno_location() = errno };
    -1
}

/// Replaces the C library's function.
///
/// # Safety
/// As that of the C library: `out` points to `length` bytes that may be written.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(out: *mut c_void, length: usize, flags: c_uint) -> isize {
    if taken_over() {
        // SAFETY: the caller vouches for the buffer.
        unsafe { fill(out, length) };
        return length.cast_signed();
    }
    let arguments = [
        out.expose_provenance().cast_signed(),
        length.cast_signed(),
        argument(flags.cast_signed()),
        0,
        0,
        0,
    ];
    // SAFETY: these are the arguments of this system call.
    let result = unsafe { enter_kernel(GETRANDOM, arguments) };
    answer(result)
}

/// Replaces the C library's function, which takes any number of arguments: six of them are in
/// registers whether they were given or not.
///
/// # Safety
/// As that of the C library: the arguments are right for the system call `number`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn syscall(
    number: isize,
    first: isize,
    second: isize,
    third: isize,
    fourth: isize,
    fifth: isize,
    sixth: isize,
) -> isize {
    if number == GETRANDOM && taken_over() {
        let out = std::ptr::with_exposed_provenance_mut(first.cast_unsigned());
        let length = second.cast_unsigned();
        // SAFETY: the caller vouches for the buffer.
        unsafe { fill(out, length) };
        return second;
    }
    let arguments = [first, second, third, fourth, fifth, sixth];
    // SAFETY: the caller vouches for the arguments.
    answer(unsafe { enter_kernel(number, arguments) })
}

/// Replaces the C library's function.
///
/// # Safety
/// As that of the C library: `out` points to a time that may be written.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(clock: c_int, out: *mut libc::timespec) -> c_int {
    if !taken_over() {
        let arguments = [
            argument(clock),
            out.expose_provenance().cast_signed(),
            0,
            0,
            0,
            0,
        ];
        // SAFETY: these are the arguments of this system call.
        let result = unsafe { enter_kernel(CLOCK_GETTIME, arguments) };
        return c_int::try_from(answer(result)).unwrap_or(-1);
    }
    let nanos = NOW_NANOS.load(Ordering::Relaxed);
    let start = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => WALL_START_SECONDS,
        _ => MONOTONIC_START_SECONDS,
    };
    let seconds = i64::try_from(nanos / 1_000_000_000).unwrap_or(i64::MAX);
    let time = libc::timespec {
        tv_sec: start.saturating_add(seconds),
        tv_nsec: i64::try_from(nanos % 1_000_000_000).unwrap_or_default(),
    };
    // SAFETY: the caller vouches for the place.
    unsafe { out.write(time) };
    0
}
