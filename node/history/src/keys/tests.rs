mod brute;
mod search;
